/** The safeguards of a switch, and of retention after it. The table has the form of store-mutants.mjs. */
const proof = (test) => ({ files: ['test/migration/proof.test.ts'], test });
const switching = (test) => ({ files: ['test/migration/switch.test.ts'], test });
const difficult = (test) => ({ files: ['test/kafka-client/difficult-kafka.test.ts'], test });

export const migrationMutants = [
  {
    name: 'gap-hides-remote-records',
    says: 'empty fetches count as a gap although ListOffsets finds a record there',
    file: 'src/migration/source.ts',
    changes: [['offset <= found.offset && found.offset < end', 'false']],
    killer: difficult('lies there'),
  },
  {
    name: 'proof-outlasts-truncation',
    says: 'a proof holds although the source has written its last batch again',
    file: 'src/migration/proof.ts',
    changes: [['epochAt(original, 0) === sourceEpoch ? offset : undefined', 'offset']],
    killer: proof('in another epoch'),
  },
  {
    name: 'proof-outlasts-suspicion',
    says: 'a proof holds although the copy may have missed a tombstone',
    file: 'src/migration/proof.ts',
    changes: [['!(SUSPECT in copy.properties)', 'true']],
    killer: proof('missed the tombstone'),
  },
  {
    name: 'topics-open-one-by-one',
    says: 'a switch that is killed leaves some of its topics open',
    file: 'src/migration/handover.ts',
    changes: [
      [
        "await target.requestAny('the controller', FrameType.Command, [command])",
        "for (const one of topics) await target.requestAny('the controller', FrameType.Command, [{ ...command, topics: [one] }])",
      ],
    ],
    killer: switching('wherever the command is killed'),
  },
  {
    name: 'undated-records-expire',
    says: 'an imported record without a timestamp is deleted with its older neighbours',
    file: 'src/log/segments/record-dates.ts',
    changes: [['< 0 ? segment.lastAppend :', '< 0 ? 0 :']],
    killer: { files: ['test/tier/imported-retention.test.ts'], test: 'an undated record' },
  },
];
