/** The page's one style sheet: light and dark from the system's preference, one column, readable on a phone. */
export const STYLE = `
:root { color-scheme: light dark; --paper: #fdfcf9; --ink: #1d2125; --soft: #5c656d; --line: #d9d6cc; --panel: #f3f1ea;
  --sync: #1f5fa8; --async: #1b8494; --none: #b0731a; --one: #7d4aa3; --floor: #8b8f94; --bad: #b3261e; --good: #2b7a4b;
  --risky: #d99a2b; }
@media (prefers-color-scheme: dark) { :root { --paper: #15181b; --ink: #e8e6e1; --soft: #a0a8af; --line: #343a40; --panel: #1e2226;
  --sync: #6ea8ee; --async: #55c2d1; --none: #e0a54a; --one: #c195e6; --floor: #7c838a; --bad: #f2786d; --good: #6fcf97;
  --risky: #d9a441; } }
* { box-sizing: border-box; }
html { scroll-behavior: smooth; scroll-padding-top: 1rem; }
body { margin: 0 auto; padding: 1.2rem 1rem 4rem; max-width: 72rem; background: var(--paper); color: var(--ink);
  font: 16px/1.5 system-ui, sans-serif; }
h1 { font-size: 1.7rem; line-height: 1.2; margin: 0 0 .3rem; }
h2 { font-size: 1.2rem; margin: 2.6rem 0 .2rem; }
h3 { font-size: .95rem; margin: 1.2rem 0 .3rem; }
p, li { max-width: 46rem; }
a { color: var(--sync); }
:focus-visible { outline: 2px solid var(--sync); outline-offset: 3px; border-radius: 4px; }
.soft, .note { color: var(--soft); font-size: .9rem; }
.status { border-left: 4px solid var(--floor); background: var(--panel); padding: .6rem .9rem; margin: 1rem 0; }
.status.bad { border-color: var(--bad); } .status.good { border-color: var(--good); }
.status ul { margin: .2rem 0 0; padding-left: 1.2rem; }
.workload { max-width: none; margin: 1.6rem 0 0; } .workload + p { max-width: none; margin: 0; font-size: .8rem; }
.columns { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 28rem), 1fr)); gap: .6rem 1.4rem; margin: .8rem 0 0; }
.columns pre { margin: 0; user-select: all; } .columns h3 { margin-top: .3rem; }
.answers section { background: var(--panel); border-radius: 6px; padding: .55rem .9rem; }
.answers h2 { margin: 0; font-size: 1rem; font-weight: 400; } .answers p { margin: .15rem 0 0; font-size: .85rem; line-height: 1.4; }
.answers.first { margin-top: .8rem; } .answers.first h2 { font-size: 1.15rem; } .answers.first p { max-width: none; font-size: .92rem; margin-top: 0; }
.safety { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 21rem), 1fr)); gap: .6rem 1.2rem; margin: .8rem 0 0; }
.safety h3 { margin: .3rem 0 0; } .safety svg.chart { max-width: 26rem; margin: 0; display: block; }
.safety .legend { gap: 0 .8rem; margin: 0; font-size: .8rem; }
.safety figcaption { white-space: pre-line; align-self: end; } .method { white-space: pre-line; } .curves { margin: 0; }
.advice { margin: 0; } .advice svg.chart { max-width: 28rem; margin: 0; display: block; } .advice .legend { margin: 0; }
.figures th { white-space: pre-line; vertical-align: bottom; line-height: 1.25; } .figures td { padding-block: .15rem; }
:is(.figures, .columns, .safety) .note, .note.method { font-size: .8rem; max-width: none; margin: .3rem 0 0; }
header p { margin: 0; max-width: none; }
.legend { display: flex; flex-wrap: wrap; gap: .3rem 1.1rem; font-size: .85rem; color: var(--soft); margin: .6rem 0 0; }
.legend i { display: inline-block; width: .8rem; height: .8rem; border-radius: 2px; margin-right: .35rem; vertical-align: -1px; }
svg.chart { font-size: 12px; width: 100%; max-width: 30rem; margin: .5rem 0; --plot-background: var(--paper); }
i.one { background: var(--one); } i.sync { background: var(--sync); } i.async { background: var(--async); } i.none { background: var(--none); }
i.risky { background: var(--risky); } i.bad { background: var(--bad); } i.good { background: var(--good); } i.floor { background: var(--floor); }
details { margin: .6rem 0; font-size: .9rem; } summary { cursor: pointer; color: var(--soft); padding: .2rem 0; }
.scroll { overflow-x: auto; border: 1px solid var(--line); border-radius: 6px; }
table { border-collapse: collapse; width: 100%; font-size: .85rem; font-variant-numeric: tabular-nums; }
th, td { padding: .3rem .55rem; text-align: right; white-space: nowrap; border-bottom: 1px solid var(--line); }
th { color: var(--soft); font-weight: 500; background: var(--panel); }
th.l, td.l { text-align: left; } td.bad { color: var(--bad); font-weight: 600; } tr:last-child td { border-bottom: 0; }
tbody tr:hover td { background: var(--panel); }
pre { font: .85rem/1.45 ui-monospace, monospace; background: var(--panel); border-radius: 4px; padding: .7rem .9rem; white-space: pre-wrap;
  overflow-wrap: anywhere; }
dl { display: grid; grid-template-columns: max-content 1fr; gap: .15rem 1rem; font-size: .9rem; }
dt { color: var(--soft); } dd { margin: 0; overflow-wrap: anywhere; }
@media (max-width: 34rem) { dl { grid-template-columns: 1fr; } dd { margin-bottom: .4rem; } }
@media (max-width: 44rem) { .figures :is(table, tbody) { display: block; } .figures thead { display: none; }
  .figures tr { display: grid; grid-template-columns: repeat(3, 1fr); align-items: end; padding: .3rem 0; border-bottom: 1px solid var(--line); }
  .figures td { text-align: left; white-space: normal; border: 0; } .figures td.l { font-weight: 600; } .figures td:empty { display: none; }
  .figures td::before { content: attr(data-heading); display: block; color: var(--soft); font-size: .72rem; font-weight: 400; line-height: 1.2; } }
@media (prefers-reduced-motion: reduce) { html { scroll-behavior: auto; } }
@media print { table, svg { break-inside: avoid; } }
`;
