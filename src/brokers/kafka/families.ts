/** The API families that a listener serves, in the order in which they start. */
import { admin } from './admin/family.js';
import { coordinators } from './coordinator/find-coordinator.js';
import { data } from './data/family.js';
import { groups } from './groups/family.js';
import { security } from './security/family.js';
import type { Family } from './server/contract.js';
import { shareGroups } from './share/family.js';
import { transactions } from './transactions/family.js';

export const FAMILIES: readonly Family[] = [security, data, coordinators, groups, shareGroups, transactions, admin];
