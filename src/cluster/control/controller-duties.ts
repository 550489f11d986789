/**
 * Reconciles the controller's state with what this node knows, by submitting what is missing: its identity and addresses, its
 * configured topics, the topics that it runs state machines on, and the membership of the partitions that it leads. The
 * controller's leader also adds connected non-voters to the controller's log as learners, and drops removed nodes.
 *
 * Every change rechecks all unsettled items. Failures are retried after a delay.
 */
import { NO_CLIENT } from '../../concurrency/change-origin.js';
import type { ControllerCommand } from '../../controller/commands.js';
import type { StoredMember } from '../../controller/records.js';
import { levelCommands } from '../../controller/command-features.js';
import { isLater } from '../../controller/placements.js';
import type { DiskLocation } from '../../disk/disk-location.js';
import type { Environment, Timer } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { isJoint, isMember, membersOf, sameMembers } from '../../raft/membership.js';
import type { Member, NodeId } from '../../raft/types.js';
import type { ConfiguredTopic, ConfiguredTopics } from './configured-topics.js';
import type { Controller } from './controller.js';
import type { NodeAddresses } from './node-addresses.js';
import { adoptionOf, hasSettings, settingsOf } from './topic-adoption.js';
import { isInternalTopic } from '../../conventions/topic-name.js';
import type { ResolvedNodeOptions } from '../node-options.js';
import type { PeerLink } from '../wire/peer-link.js';
import type { Replica } from '../replica/replica.js';

const RETRY_MS = 1000;

export interface ControllerDutiesParts {
  readonly environment: Environment;
  readonly options: ResolvedNodeOptions;
  readonly self: Member;
  readonly location: DiskLocation | undefined;
  readonly controller: Controller;
  readonly links: ReadonlyMap<NodeId, PeerLink>;
  readonly addresses: NodeAddresses;
  readonly configured: ConfiguredTopics;
  /** The cluster's initial voters; undefined until they are known. */
  readonly initialVoters: () => readonly Member[] | undefined;
  /** Called once, when the local state has caught up. */
  readonly onCurrent: () => void;
  readonly onFatal: (error: unknown) => void;
}

export class ControllerDuties {
  readonly #parts: ControllerDutiesParts;
  #mustLook = false;
  #isWorking = false;
  #isOn = false;
  #isCurrent = false;
  #timer: Timer | undefined;
  /**
   * Ids of the configured topics whose settings have already reached the controller's state. They are not resubmitted, since a node that started
   * later may have newer settings.
   */
  readonly #told = new Set<string>();
  /** Configured topics that may still have to be registered with the controller, or updated there. */
  readonly #unsettled: Set<ConfiguredTopic>;
  /** Replicas that this node leads, whose membership may not have been reported to the controller yet. */
  readonly #led = new Set<Replica>();
  /** Ids of topics with a state machine on this node, which the controller's state may not know of. */
  readonly #machines = new Set<string>();

  constructor(parts: ControllerDutiesParts) {
    this.#parts = parts;
    this.#unsettled = new Set(parts.configured.all);
  }

  /** Whether the local state has caught up since this node started. */
  get isCurrent(): boolean {
    return this.#isCurrent;
  }

  /** Called once the node is listening. */
  start(): void {
    this.#isOn = true;
    this.look();
  }

  /** Schedules an asynchronous reconciliation. */
  look(): void {
    this.#mustLook = true;
    if (this.#isWorking || !this.#isOn) return;
    this.#isWorking = true;
    void Promise.resolve().then(() => this.#work());
  }

  /** Called when a partition's leader or membership has changed. */
  groupChanged(replica: Replica): void {
    if (!replica.isLeader || isInternalTopic(replica.log.topic)) return;
    this.#led.add(replica);
    this.look();
  }

  machineStarted(topicId: string): void {
    this.#machines.add(topicId);
    this.look();
  }

  stop(): void {
    this.#isOn = false;
    this.#parts.environment.cancel(this.#timer);
  }

  async #work(): Promise<void> {
    while (this.#mustLook && this.#isOn) {
      this.#mustLook = false;
      try {
        this.#teach();
        if (!this.#isCurrent) await this.#becomeCurrent();
        // Catch up first: the local state may lack this node's own acknowledged commands, and show an old placement.
        if (this.#led.size > 0) await this.#parts.controller.query(() => undefined);
        for (const command of this.#missing()) {
          await this.#parts.controller.submit(command, NO_CLIENT);
          if (command.type === 'adopt-topic') this.#told.add(command.topicId);
        }
        const advertise = this.#parts.addresses.advertiseCommand();
        if (advertise !== undefined) await this.#parts.controller.submit(advertise, NO_CLIENT);
      } catch (error) {
        if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') this.#parts.onFatal(error);
        this.#lookLater();
      }
    }
    this.#isWorking = false;
  }

  async #becomeCurrent(): Promise<void> {
    await this.#parts.controller.query(() => undefined);
    this.#isCurrent = true;
    this.#parts.onCurrent();
  }

  #lookLater(): void {
    const { environment } = this.#parts;
    environment.cancel(this.#timer);
    if (this.#isOn) this.#timer = environment.after(RETRY_MS, () => this.look());
  }

  /** On the controller's leader: adds connected non-members as learners. */
  #teach(): void {
    const { controller, links } = this.#parts;
    const { replica } = controller;
    const { configuration, committed } = replica.membership;
    // No event signals a new leader's first commit, so poll.
    if (replica.isLeader && !replica.mayRead) this.#lookLater();
    if (!replica.mayRead || !committed || isJoint(configuration)) return;
    const present = [...links.values()].flatMap(({ id, connectedDirectory: directory }) => {
      return directory === undefined ? [] : [{ id, directory }];
    });
    const nonMembers = present.filter((member) => !isMember(configuration, member));
    const { voters } = configuration;
    const learners = configuration.learners.filter(({ id }) => {
      return (id === this.#parts.self.id || links.has(id)) && !nonMembers.some((nonMember) => nonMember.id === id);
    });
    if (nonMembers.length === 0 && learners.length === configuration.learners.length) return;
    replica.changeMembership({ voters, learners: [...learners, ...nonMembers] }).then(
      () => this.look(),
      // Retry later: another membership change is in progress, or the leadership has moved.
      () => this.#lookLater(),
    );
  }

  /** The commands that the controller's state lacks, in the order in which they are submitted. Settled items are forgotten. */
  #missing(): ControllerCommand[] {
    const initialVoters = this.#parts.initialVoters();
    const levels = initialVoters === undefined ? [] : this.#levelCommands(initialVoters);
    const move = this.#parts.addresses.moveCommand();
    const registration = this.#registration();
    // A change of address precedes the registration, and is refused until the minimum level has begun.
    const ordered = move === undefined ? [registration, ...levels] : [...levels, move, registration];
    const own = ordered.filter((command) => command !== undefined);
    if (initialVoters === undefined) return own;
    return [...own, ...this.#adoptions(initialVoters), ...this.#protections(), ...this.#placements()];
  }

  #registration(): ControllerCommand | undefined {
    const { controller, options, self, addresses } = this.#parts;
    const { state } = controller;
    const location = options.rack !== '' ? this.#parts.location : undefined;
    const node = { ...self, ...addresses.own, rack: options.rack, ...(location && { location }) };
    const known = state.nodes.find(({ id }) => id === self.id);
    return JSON.stringify(known) === JSON.stringify(node) ? undefined : { type: 'register-node', node };
  }

  #levelCommands(initialVoters: readonly Member[]): ControllerCommand[] {
    const { state, replica, commonLevel } = this.#parts.controller;
    if (!replica.isLeader) return [];
    // The identity is not random, so that a copy of the disks that is upgraded separately gets the same one, and is recognized.
    return levelCommands(state.begunLevel, commonLevel, state.identity || initialVoters[0]!.directory);
  }

  #adoptions(initialVoters: readonly Member[]): ControllerCommand[] {
    const { state } = this.#parts.controller;
    const founders = initialVoters.map(({ id, directory }): [number, string] => [id, directory]);
    const commands: ControllerCommand[] = [];
    for (const configured of this.#unsettled) {
      const { name, topicId, partitions } = configured;
      if (hasSettings(configured, state)) this.#told.add(topicId);
      switch (adoptionOf(configured, state, this.#told.has(topicId))) {
        case 'due':
          commands.push({ type: 'adopt-topic', name, topicId, partitions, founders, settings: settingsOf(configured) });
          break;
        case 'deleted':
        case 'done':
          this.#unsettled.delete(configured);
          break;
        case 'name-taken':
          break;
      }
    }
    return commands;
  }

  #protections(): ControllerCommand[] {
    const { state } = this.#parts.controller;
    const commands: ControllerCommand[] = [];
    for (const topicId of this.#machines) {
      const topic = state.topicOf(topicId);
      if (topic?.holdsMachine || state.isDeleted(topicId)) this.#machines.delete(topicId);
      else if (topic !== undefined) commands.push({ type: 'protect-machine', topicId });
    }
    return commands;
  }

  #placements(): ControllerCommand[] {
    const { state } = this.#parts.controller;
    const commands: ControllerCommand[] = [];
    for (const replica of this.#led) {
      const { topicId } = replica.log;
      // Keep the replica pending until the controller's state knows its topic.
      if (replica.isLeader && state.topicOf(topicId) === undefined && !state.isDeleted(topicId)) continue;
      const placement = this.#placementOf(replica);
      if (placement === undefined) this.#led.delete(replica);
      else commands.push(placement);
    }
    return commands;
  }

  /** The command that updates a partition's placement in the controller's state; undefined if no update is needed. */
  #placementOf({ log, term, isLeader, membership }: Replica): ControllerCommand | undefined {
    const { topicId, partition } = log;
    const { offset, configuration, committed } = membership;
    const { state } = this.#parts.controller;
    const topic = state.topicOf(topicId);
    if (!isLeader || !committed || isJoint(configuration) || offset < 0 || topic === undefined) return undefined;
    const replicas = membersOf(configuration);
    const known = state.placementOf(topicId, partition);
    if (known !== undefined) {
      const isSame = known.offset === offset && sameMembers(known.replicas.map(memberOf), replicas);
      if (isSame || !isLater({ term, offset }, known)) return undefined;
    } else {
      const initialVoters = topic.partitions[partition]?.map(memberOf);
      if (initialVoters === undefined || sameMembers(initialVoters, replicas)) return undefined;
    }
    const rows = replicas.map(({ id, directory }) => [id, directory] as const);
    return { type: 'place-replicas', topicId, partition, term, offset, replicas: rows };
  }
}

function memberOf([id, directory]: StoredMember): Member {
  return { id, directory };
}
