/** The style sheet of all pages: light and dark, for windows from 320 pixels up. */
export const BASE_CSS = `
:root {
  color-scheme: light dark;
  --paper: #fbfaf7; --raised: #fff; --ink: #1d2622; --soft: #56625c; --line: #dedcd4; --code: #f3f2ec;
  --accent: #0b6b4f; --accent-soft: #e4f1eb; --warn: #8a4b08; --warn-soft: #fdf1df; --bad: #a3282c;
  --edge: #858f89; --plot: #3f9478;
  --mono: ui-monospace, SFMono-Regular, Menlo, Consolas, "DejaVu Sans Mono", monospace;
  --width: 68rem;
}
@media (prefers-color-scheme: dark) {
  :root {
    --paper: #121614; --raised: #191e1b; --ink: #e7ebe8; --soft: #a3afa8; --line: #303833; --code: #1b211e;
    --accent: #74d3ab; --accent-soft: #173329; --warn: #f0b76a; --warn-soft: #33260f; --bad: #f5a39b;
    --edge: #6c7972; --plot: #4a9f80;
  }
}

/* Text */
*, *::before, *::after { box-sizing: border-box }
html { -webkit-text-size-adjust: 100% }
body { margin: 0; background: var(--paper); color: var(--ink); font: 1rem/1.6 system-ui, -apple-system, "Segoe UI", Roboto, "Helvetica Neue", Arial, sans-serif; font-variant-numeric: tabular-nums }
.console { --width: 80rem }
h1 { margin: 0; font-size: 1.75rem; line-height: 1.2; font-weight: 680; letter-spacing: -.02em; text-wrap: balance; overflow-wrap: anywhere }
h1 .icon { width: 1.75rem; height: 1.75rem; margin-right: .6rem; vertical-align: -.3rem }
h2 { margin: 0; font-size: 1.2rem; line-height: 1.3; font-weight: 650; letter-spacing: -.01em }
h3 { margin: 0; font-size: 1rem; line-height: 1.4; font-weight: 650 }
p { margin: 0 0 1rem; max-width: 66ch; text-wrap: pretty; overflow-wrap: anywhere }
a { color: var(--accent); text-decoration-thickness: 1px; text-underline-offset: .2em }
a:hover { text-decoration-thickness: 2px }
code { font-family: var(--mono); font-size: .9em; overflow-wrap: anywhere }
.exact { white-space: pre-wrap }
:focus-visible { outline: 2px solid var(--accent); outline-offset: 3px; border-radius: 4px }
small, .soft { color: var(--soft) }
small { font-size: .875rem }
.unseen { position: absolute; width: 1px; height: 1px; margin: -1px; overflow: hidden; clip-path: inset(50%); white-space: nowrap }
.skip { position: absolute; left: 1rem; top: -4rem; padding: .5rem 1rem; background: var(--raised); border-radius: 8px; z-index: 1 }
.skip:focus { top: .5rem }

/* Frame */
header, main, footer { padding: 0 max(clamp(1rem, 4vw, 2.5rem), (100% - var(--width)) / 2 + 2.5rem) }
.bar { display: flex; flex-wrap: wrap; align-items: center; gap: 0 2rem; border-bottom: 1px solid var(--line) }
.brand { display: flex; align-items: center; gap: .6rem; padding: .9rem 0; color: inherit; font-weight: 650; letter-spacing: -.01em; text-decoration: none }
.brand svg { width: 1.35rem; height: 1.35rem; fill: var(--accent) }
.brand path + path { fill: none; stroke: var(--paper); stroke-width: 3 }
.brand span { color: var(--soft); font-weight: 400 }
.bar nav { display: flex; flex-wrap: wrap; gap: 0 1.5rem }
.bar nav a { padding: .9rem 0; margin-bottom: -1px; border-bottom: 2px solid transparent; color: var(--soft); text-decoration: none }
.bar nav a:hover { color: var(--ink) }
.bar nav [aria-current] { border-color: var(--accent); color: var(--ink); font-weight: 600 }
.bar .end { display: flex; flex-wrap: wrap; align-items: center; gap: .25rem 1.25rem; margin: 0 0 0 auto; color: var(--soft); font-size: .875rem }
footer { padding-top: 1.5rem; padding-bottom: 3rem; color: var(--soft); font-size: .875rem }
footer p { margin: 0; max-width: none }
.head { display: flex; flex-wrap: wrap; justify-content: space-between; align-items: end; gap: 1rem 2rem; padding: 2.25rem 0 1.75rem }
.head > p, .head > form { margin: 0 }
.head h1 + p { margin: .5rem 0 0 }
section { border-top: 1px solid var(--line); padding: 2rem 0 }
section > :first-child > :last-child, section > :last-child > :last-child { margin-bottom: 0 }
section > :last-child { min-width: 0; margin-top: 1rem }
.key { margin: .35rem 0 0; color: var(--soft); font-size: .9375rem }

/* Controls */
button, .button { display: inline-block; flex: none; min-height: 2.5rem; padding: .4rem 1rem; border: 1px solid var(--edge); border-radius: 8px; background: var(--raised); color: var(--ink); font: inherit; font-size: .9375rem; text-align: center; text-decoration: none; cursor: pointer }
button:hover, .button:hover { border-color: var(--accent); color: var(--accent) }
button[hidden] { display: none }
.primary { border-color: var(--accent); background: var(--accent); color: var(--paper); font-weight: 600 }
.danger { border-color: var(--bad); background: var(--bad); color: var(--paper); font-weight: 600 }
.primary:hover, .danger:hover { color: var(--paper); text-decoration: underline }
input, select, textarea { border: 1px solid var(--edge); border-radius: 8px; background: var(--raised); color: var(--ink); font: inherit; font-size: .9375rem }
input[type=search], input[type=text], input[type=password], input[type=date], select { min-width: 0; min-height: 2.5rem; padding: .4rem .75rem }
textarea { display: block; width: 100%; margin: .4rem 0 1.25rem; padding: .75rem; font-family: var(--mono); font-size: .8125rem; line-height: 1.6; resize: vertical }
::placeholder { color: var(--soft); opacity: 1 }
input[type=checkbox] { width: 1.1rem; height: 1.1rem; margin: 0 .5rem 0 0; accent-color: var(--accent); vertical-align: -.15rem }
label, legend { font-size: .9375rem }
fieldset { min-width: 0; margin: 0 0 1.25rem; padding: 0; border: 0 }
legend { padding: 0; margin-bottom: .4rem }
.row { display: flex; flex-wrap: wrap; align-items: center; gap: .6rem 1.25rem }
.search { display: flex; flex-wrap: wrap; gap: .6rem; margin: 0 0 1.25rem }
.search input { flex: 1 1 14rem }
.bar .search { flex: 0 1 22rem; flex-wrap: nowrap; gap: .5rem; min-width: 0; margin: .4rem 0 .4rem auto }
.bar .search input { flex: 1 1 8rem; width: 8rem }
.choice { margin: .75rem 0 0 }
.choice .options { display: inline-flex; flex-wrap: wrap; gap: .25rem; padding: .25rem; border: 1px solid var(--line); border-radius: 10px; background: var(--code) }
.choice label { position: relative; flex: 1 1 auto; text-align: center; cursor: pointer }
.choice input { position: absolute; inset: 0; width: 100%; height: 100%; margin: 0; opacity: 0; cursor: pointer }
.choice span { display: block; padding: .25rem .8rem; border-radius: 7px; color: var(--soft) }
.choice input:checked + span { background: var(--raised); color: var(--ink); font-weight: 600; box-shadow: 0 0 0 1px var(--line) }
.choice input:focus-visible + span { outline: 2px solid var(--accent); outline-offset: 1px }

/* Code to copy */
.code { margin: 0 0 1rem; border: 1px solid var(--line); border-radius: 10px; background: var(--code); overflow: hidden }
.code figcaption { display: flex; justify-content: space-between; align-items: center; gap: 1rem; min-height: 2.75rem; padding: .25rem .5rem .25rem 1rem; border-bottom: 1px solid var(--line); font-size: .875rem; color: var(--soft) }
.code button { min-width: 5.2rem; min-height: 2.25rem; padding: .2rem .8rem; font-size: .875rem }
.code pre { margin: 0; padding: 1rem; white-space: pre-wrap; font-size: .875rem; line-height: 1.65 }
.code pre code { font-size: 1em }

.state { display: flex; flex-wrap: wrap; gap: 0 1.25rem }
.bar p { margin: 0 }
.mode { color: var(--accent); font-weight: 600 }
.mode::before { content: ""; display: inline-block; width: .6em; height: .6em; margin-right: .5em; border-radius: 50%; background: currentColor }
.code i { font-style: normal; color: var(--soft) }
.notice { margin: 1rem 0; padding: 1rem 1.25rem; border: 1px solid var(--warn); border-radius: 10px; background: var(--warn-soft) }
.notice p { margin: 0 }
.notice strong { color: var(--warn) }
.field { display: grid; gap: .4rem; margin-top: 1.25rem }
.head > div, .subject > div { min-width: 0 }
footer form { margin-top: .75rem }

.note { color: var(--soft); font-size: .9375rem }

/* Beside its heading, a section must be as wide as a table needs: as on a tablet */
@media (min-width: 70rem) {
  section { display: grid; grid-template-columns: 13rem minmax(0, 1fr); gap: 0 3rem }
  section > :last-child { margin-top: 0 }
}
@media (max-width: 79.99rem) {
  .bar:has(.search) nav { order: 2; width: 100% }
}
@media (max-width: 59.99rem) {
  .bar { column-gap: 1.25rem }
  .bar nav { order: 2; width: 100% }
  .state span + span { display: none !important }
}
@media (max-width: 47.99rem) {
  .bar .search { order: 1; flex: 1 0 100%; margin: 0 0 .4rem }
  .bar nav { column-gap: .9rem; font-size: .9375rem }
  .bar nav a { padding: .4rem 0 .6rem }
}
@media print { button, .button, .skip, .search { display: none } }
`
