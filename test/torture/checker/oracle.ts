/**
 * The oracle: a second, brute-force implementation of the rules of docs/reference/history.md, for small histories. It
 * uses no tables, no ordering of claims and no binary search. It returns the count of each anomaly, keyed by `anomaly
 * partition`. As in that document, one operation precedes another if its `time` is less than the other's `begin`.
 */
import type { Operation } from '../../../torture/checker/operation.js';
import { NodeVerdicts } from './oracle-nodes.js';

export function judgeNaively(operations: readonly Operation[]): Record<string, number> {
  return new Oracle(operations).judge();
}

class Oracle extends NodeVerdicts {
  judge(): Record<string, number> {
    for (const p of this.partitions) {
      this.judgeAnswers(p);
      for (const value of this.valuesIn(p)) this.judgeValue(p, value);
      this.judgeConflicts(p);
      this.judgePolls(p);
      this.judgeOrder(p);
      this.judgeEnds(p);
      this.judgeRetention(p);
      this.judgeLookups(p);
      this.judgeNodes(p);
      this.judgeConfigs(p);
      this.judgeGroups(p);
    }
    return this.found;
  }
}
