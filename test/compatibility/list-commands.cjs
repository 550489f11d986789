/** Preloaded into `varve`: prints the commands, arguments and flags that it would parse, one fact per line, instead of running. */
const { Command } = require('node:module').createRequire(process.argv[1])('commander');

function describe(command, path) {
  const needed = command.registeredArguments.filter(({ required }) => required).map((_, i) => i + 1);
  const mandatory = command.options.filter((option) => option.mandatory && option.defaultValue === undefined);
  console.log(`${path} requires {${[...needed, ...mandatory.map(({ long }) => long)]}}`);
  for (const [i, { variadic }] of command.registeredArguments.entries()) {
    console.log(`${path} argument ${i + 1}`);
    if (variadic) console.log(`${path} argument ${i + 1} repeats`);
  }
  for (const { long, short, required, optional, envVar, argChoices = [] } of command.options) {
    if (required || optional) console.log(`${path} ${long} <value>`);
    if (!required) console.log(`${path} ${long}`);
    for (const each of [short, envVar, ...argChoices]) if (each) console.log(`${path} ${long} ${each}`);
  }
  for (const child of command.commands) {
    for (const name of [child.name(), ...child.aliases()]) describe(child, `${path} ${name}`);
  }
}

Command.prototype.parseAsync = async function () {
  describe(this, this.name());
};
