/** The oracle's checks of nodes, memberships and consumer groups. */
import type { Config } from '../../../torture/checker/operation.js';
import { beginOf, isOk, type Line, max, valuesOf } from './oracle-facts.js';
import { LogVerdicts } from './oracle-log.js';

export class NodeVerdicts extends LogVerdicts {
  judgeNodes(p: string): void {
    const told = [...this.of('leader', p), ...this.of('open', p)].filter((one) => one.epoch !== undefined);
    for (const one of told) {
      const isOlder = (other: (typeof told)[number]) =>
        String(other.node) === String(one.node) && other.line < one.line && other.epoch! > one.epoch!;
      if (told.some(isOlder)) this.add('epoch-regression', p);
    }
    const leads = this.all.filter(
      (one) =>
        (one.op === 'leader' || (one.op === 'send' && isOk(one) && one.acks !== 0)) &&
        String(one.partition) === p &&
        one.epoch !== undefined &&
        one.node !== undefined,
    ) as Line<{ op: 'leader'; partition: string; node: number; epoch: number; time: number }>[];
    for (const one of leads) {
      const first = leads.find((other) => other.epoch === one.epoch)!;
      if (String(first.node) !== String(one.node)) this.add('two-leaders-one-epoch', p);
    }
    for (const send of this.sends(p)) {
      if (!isOk(send) || send.acks === 0 || send.node === undefined) continue;
      const failed = this.faults().filter(
        (fault) =>
          fault.fault === 'sync-error' &&
          fault.line < send.line &&
          fault.nodes!.map(String).includes(String(send.node)),
      );
      const last = failed.at(-1);
      const isReopened = this.all.some(
        (one) =>
          one.op === 'open' &&
          String(one.node) === String(send.node) &&
          last !== undefined &&
          one.line > last.line &&
          one.line < send.line,
      );
      if (last !== undefined && !isReopened && beginOf(send) > last.time) this.add('ack-after-sync-error', p);
    }
    this.judgeStops(p);
  }

  /** Checks that, after a stop, some majority can still have the acknowledged records. */
  judgeStops(p: string): void {
    const replicas = this.settings.get(p)?.replicas?.map(String);
    if (replicas === undefined || this.haveOthersVoted(p, replicas)) return;
    const stops = this.faults().filter((fault) => fault.fault === 'kill' || fault.fault === 'power-cut');
    const isRelaxed = (this.settings.get(p)?.flush ?? 'sync') !== 'sync';
    for (const stop of stops) {
      const openingOf = (node: string) =>
        this.of('open', p).find((open) => open.line > stop.line && String(open.node) === node);
      const ends = replicas.map((node) => {
        if (!stop.nodes!.map(String).includes(node)) return Number.POSITIVE_INFINITY;
        if (isRelaxed && this.hadFailed(node, stop.line)) return Number.POSITIVE_INFINITY;
        const opened = openingOf(node);
        const hasNewDisk = this.faults().some(
          (fault) =>
            fault.fault === 'disk-lost' &&
            fault.line > stop.line &&
            fault.line < (opened?.line ?? 0) &&
            fault.nodes!.map(String).includes(node),
        );
        return hasNewDisk ? Number.POSITIVE_INFINITY : (opened?.logEnd ?? Number.POSITIVE_INFINITY);
      });
      for (const send of this.sends(p)) {
        const isForGood =
          isOk(send) &&
          send.offset !== undefined &&
          (send.acks ?? 'all') !== 0 &&
          ((send.acks ?? 'all') === 'all' || replicas.length === 1);
        if (!isForGood || send.time >= beginOf(stop)) continue;
        const hadLost = (node: string) =>
          this.faults().some(
            (fault) =>
              (fault.fault === 'disk-lost' || (fault.fault === 'power-cut' && isRelaxed)) &&
              fault.line < stop.line &&
              fault.time >= beginOf(send) &&
              fault.nodes!.map(String).includes(node),
          );
        const sendEnd = send.offset! + valuesOf(send).length;
        const holders = ends.filter((end, i) => end >= sendEnd || hadLost(replicas[i]!)).length;
        if (holders * 2 > replicas.length) continue;
        const short = replicas.filter((_, i) => ends[i]! < sendEnd);
        const suspects = this.faults().filter(
          (fault) =>
            fault.fault === 'unclean-recovery' || short.some((node) => beginOf(fault) <= openingOf(node)!.time),
        );
        if (!this.isTakenByFault(p, beginOf(send), send.time, send.offset, false, undefined, suspects))
          this.add('ack-not-durable', p);
      }
    }
  }

  /** Whether the node's last disk or opening event was a failed sync. */
  hadFailed(node: string, before: number): boolean {
    const last = this.all.findLast(
      (one) =>
        one.line < before &&
        ((one.op === 'open' && String(one.node) === node) ||
          (one.op === 'fault' && one.fault === 'sync-error' && one.nodes!.map(String).includes(node))),
    );
    return last?.op === 'fault';
  }

  /** Whether other nodes have been voters. Their majorities may have had records that these replicas lack. */
  haveOthersVoted(p: string, replicas: readonly string[]): boolean {
    const configs = this.of('config', p);
    return configs
      .filter((one) => configs.find((other) => other.offset === one.offset) === one)
      .flatMap(({ voters, outgoing }) => [voters, ...(outgoing === undefined ? [] : [outgoing])])
      .some((set) => set.map(String).sort().join() !== [...replicas].sort().join());
  }

  judgeConfigs(p: string): void {
    const configs = this.of('config', p);
    const textOf = (config: Config) =>
      [config.voters, config.outgoing].map((set) => (set === undefined ? '' : set.map(String).sort().join())).join('/');
    const firsts = configs.filter((one) => configs.find((other) => other.offset === one.offset) === one);
    for (const one of configs) {
      if (textOf(firsts.find((first) => first.offset === one.offset)!) !== textOf(one)) this.add('config-fork', p);
    }
    firsts.sort((a, b) => a.offset - b.offset);
    for (const [i, one] of firsts.slice(1).entries()) {
      if (!this.mustMeet(firsts[i]!, one)) this.add('config-fork', p);
    }
  }

  /** Whether all majorities of the two configurations intersect, by brute force. */
  mustMeet(a: Config, b: Config): boolean {
    const majorities = (voters: readonly unknown[]): string[][] => {
      const names = voters.map(String);
      return Array.from({ length: 2 ** names.length }, (_, bits) => names.filter((_, i) => (bits >> i) & 1)).filter(
        (set) => set.length * 2 > names.length,
      );
    };
    const setsOf = (config: Config) => [config.voters, ...(config.outgoing === undefined ? [] : [config.outgoing])];
    return setsOf(a).some((one) =>
      setsOf(b).some((other) =>
        majorities(one).every((x) => majorities(other).every((y) => x.some((voter) => y.includes(voter)))),
      ),
    );
  }

  judgeGroups(p: string): void {
    const commits = this.of('commit-offset', p).filter((one) => one.outcome !== 'failed');
    for (const fetch of this.of('fetch-offset', p)) {
      const mine = commits.filter((one) => String(one.group) === String(fetch.group));
      const over = mine.filter((one) => isOk(one) && one.time < beginOf(fetch));
      if (over.length === 0) continue;
      const newest = over.find((one) => beginOf(one) === max(over.map(beginOf)))!;
      const isPossible = mine.some(
        (one) =>
          one.offset === fetch.offset && beginOf(one) <= fetch.time && !(isOk(one) && one.time < beginOf(newest)),
      );
      if (!isPossible && (fetch.offset === null || fetch.offset < newest.offset))
        this.add('committed-offset-regression', p);
    }
  }
}
