/**
 * Puts the stacks of a Python program into a trace, since its native stacks show only the interpreter.
 *
 * A module follows each thread from line to line. A call that strace traces stops its thread, which the kernel counts as a context switch.
 * So after each line during which that count rose, the module leaves a mark (call-marks.ts) with the stack of that line. It applies to the
 * calls since the thread's previous mark. Python imports the module of a warning filter's category at its start, even with -S.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { FRAMES_MAX, MARK_PREFIX, parseCallMark } from '../../harness/target/call-marks.js';
import { bytesOf, type SystemCall } from './system-calls.js';

const KIND = 'earlier';
const MODULE = `import json, os, sys, threading
from resource import RUSAGE_THREAD, getrusage

class Marks(Warning): pass

LIBRARY = os.path.dirname(os.__file__) + os.sep
FOLDER = os.getcwd()
state = threading.local()

def frames(frame, line):
    while frame is not None:
        file = frame.f_code.co_filename
        if not file.startswith(('<', LIBRARY)) or '-packages' in file:
            yield '%s (%s:%s)' % (frame.f_code.co_name, os.path.relpath(os.path.join(FOLDER, file), FOLDER), line)
        frame = frame.f_back
        line = frame and frame.f_lineno

def follow(frame, event, _):
    if getrusage(RUSAGE_THREAD).ru_nvcsw != getattr(state, 'switches', None):
        stack = list(frames(*getattr(state, 'place', (None, 0))))[:${FRAMES_MAX}]
        os.access('${MARK_PREFIX}' + json.dumps({'kind': '${KIND}', 'operand': 0, 'stack': stack}), os.F_OK)
        state.switches = getrusage(RUSAGE_THREAD).ru_nvcsw
    running = frame.f_back if event == 'return' else frame
    state.place = (running, running and running.f_lineno)
    return follow

threading.settrace(follow)
sys.settrace(follow)
`;

/** Writes the module into a folder. @returns the environment variables that make any Python load it */
export function pythonVariables(folder: string): string[] {
  const path = join(folder, 'python');
  mkdirSync(path, { recursive: true });
  writeFileSync(join(path, 'varve_marks.py'), MODULE);
  const { PYTHONPATH, PYTHONWARNINGS } = process.env;
  return [
    `PYTHONPATH=${[PYTHONPATH, path].filter(Boolean).join(delimiter)}`,
    `PYTHONWARNINGS=${[PYTHONWARNINGS, 'ignore::varve_marks.Marks'].filter(Boolean).join()}`,
  ];
}

/** The Python stack of each call that a mark follows. */
export function pythonStacks(calls: readonly SystemCall[]): Map<SystemCall, readonly string[]> {
  const stacks = new Map<SystemCall, readonly string[]>();
  const nextMarks = new Map<number, readonly string[]>();
  for (const call of calls.toReversed()) {
    const mark = call.name.includes('access') ? parseCallMark(`${bytesOf(call.args)}`) : undefined;
    if (mark?.kind === KIND) nextMarks.set(call.thread, mark.stack);
    else if (nextMarks.has(call.thread)) stacks.set(call, nextMarks.get(call.thread)!);
  }
  return stacks;
}
