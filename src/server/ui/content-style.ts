/** The styles that the catalog, the manual and the console add to `BASE_CSS`. */
export const CONTENT_PAGE_CSS = `
/* States: a shape and a word, never a color alone */
.ok, .warn, .bad, .off { font-weight: 600 }
.ok { color: var(--accent) }
.warn { color: var(--warn) }
.bad { color: var(--bad) }
.off { color: var(--soft); font-weight: 400 }
.dot::before, .ring::before, .square::before { content: ""; display: inline-block; width: .6em; height: .6em; margin-right: .5em; border: 1.5px solid currentColor; border-radius: 50% }
.dot::before, .square::before { background: currentColor }
.square::before { border-radius: 1px }
.dash::before { content: "–"; margin-right: .5em }
.icon { flex: none; width: 1.5rem; height: 1.5rem; fill: none; stroke: currentColor; stroke-width: 2; stroke-linecap: round; stroke-linejoin: round }

/* One provider or module: facts beside the snippet */
.subject { display: grid; gap: 0 3rem; padding: 2.25rem 0 1rem }
.subject .facts { margin-top: 1.75rem }
.up { margin: 0 0 .35rem; color: var(--soft); font-size: .875rem }
.facts { display: grid; grid-template-columns: repeat(auto-fit, minmax(10.5rem, 1fr)); gap: 1.25rem 1rem; margin: 0 0 2rem }
.facts dt { color: var(--soft); font-size: .875rem }
.facts dd { margin: .1rem 0 0; overflow-wrap: anywhere }
.facts small { display: block }

/* Tables. Long names may break anywhere, so each column of text needs a minimum width. */
table { width: 100%; border-collapse: collapse; font-size: .9375rem; line-height: 1.45 }
th, td { padding: .7rem 1.25rem .7rem 0; border-bottom: 1px solid var(--line); text-align: left; vertical-align: top; overflow-wrap: anywhere }
th:last-child, td:last-child { padding-right: 0 }
thead th { padding-top: 0; color: var(--soft); font-size: .875rem; font-weight: 400; vertical-align: bottom; overflow-wrap: normal }
tbody th { min-width: 11rem; font-weight: 600 }
td { min-width: 7rem }
.long { min-width: 10.5rem }
.number, .short, .matrix :is(th, td) { min-width: 0 }
tbody th a { text-decoration: none }
tbody th a:hover { text-decoration: underline }
td small, th small { display: block; font-weight: 400 }
tbody tr:last-child > * { padding-bottom: 0; border: 0 }
.number { text-align: right }
.number, .short { white-space: nowrap }
.platforms { display: grid; grid-template-columns: repeat(2, 14ch); color: var(--soft); font: .8125rem/1.6 var(--mono) }
.platforms code { font-size: 1em }
.starter, .verdict { min-width: 8.5rem }
.signer { width: 18% }
.when { width: 7rem }
.what { width: 22%; min-width: 11rem }
.matrix td.cell { text-align: center }
.matrix thead .cell { text-align: center; font-family: var(--mono); font-size: .8125rem }
.matrix .cell .dot::before, .matrix .cell .ring::before { margin: 0 }
.later, .later th { color: var(--soft); font-weight: 400 }
.legend { display: flex; flex-wrap: wrap; gap: .25rem 1.5rem; list-style: none; margin: .75rem 0 1rem; padding: 0; color: var(--soft); font-size: .875rem }
.legend span { color: var(--ink); font-weight: 600 }
.legend .ok { color: var(--accent) }
.swatch::before { content: ""; display: inline-block; width: .75em; height: .75em; margin-right: .5em; border-radius: 2px; background: var(--plot) }
.swatch.free::before { background: var(--line) }
.filter { display: flex; flex-wrap: wrap; gap: .25rem 1.5rem; margin-bottom: 1rem; font-size: .9375rem }
.filter [aria-current] { color: var(--ink); font-weight: 600; text-decoration: none }
.filters { align-items: end }
.filters label { display: grid; flex: 1 1 9rem; gap: .2rem; min-width: 0; color: var(--soft); font-size: .875rem }
.filters :is(input, select) { width: 100% }
.rules { display: grid; gap: 0 1.5rem; margin: 0; font-size: .9375rem }
.rules dt { color: var(--soft) }
.rules dd { margin: 0 0 .6rem; overflow-wrap: anywhere }
.pager + :is(p, .code), table + .note { margin-top: 1rem }
.pager { display: flex; flex-wrap: wrap; justify-content: space-between; align-items: center; gap: .75rem; margin-top: .7rem; padding-top: 1rem; border-top: 1px solid var(--line); color: var(--soft); font-size: .9375rem }
.pager div { display: flex; gap: .5rem }
.empty { padding: 1.5rem 0 }
.empty h2 { margin-bottom: .5rem }

/* Rendered Markdown */
.interface td p { margin: 0 0 .3rem; white-space: pre-line }
.interface dl { display: grid; grid-template-columns: 4rem minmax(0, 1fr); margin: 0 }
.interface dt { color: var(--soft); font-size: .875rem }
.interface dd { margin: 0; white-space: pre-wrap }
.prose { min-width: 0; overflow-wrap: anywhere }
.prose > :first-child { margin-top: 0 }
.prose h1 { margin-bottom: 1rem }
.prose :is(h2, h3, h4, h5, h6) { margin: 2rem 0 .6rem }
.prose :is(ul, ol) { max-width: 70ch; padding-left: 1.4rem }
.prose img { max-width: 100% }
.prose blockquote { margin: 0 0 1rem; padding-left: 1rem; border-left: 3px solid var(--line); color: var(--soft) }
.prose pre { margin: 0 0 1rem; padding: 1rem; border: 1px solid var(--line); border-radius: 10px; background: var(--code); overflow-x: auto; font-size: .875rem }
.prose pre code { font-size: 1em }
.prose .code pre { margin: 0; border: 0; border-radius: 0 0 9px 9px; white-space: pre; outline-offset: -2px }
.prose .code samp { color: var(--soft); font-family: var(--mono) }
.prose pre.plain { white-space: pre-wrap }
.prose td pre { margin: .25rem 0; padding: .5rem; max-height: 12rem; overflow: auto; white-space: pre-wrap }
.prose .short pre { white-space: pre }
.prose a + a { margin-left: .4em }
.prose details { margin: 0 0 1rem }
summary { cursor: pointer }
.prose [align=center] { margin-inline: auto; text-align: center }
.prose [align=right] { text-align: right }
.prose .scroll { margin: 0 0 1.25rem; overflow-x: auto }
.manual { display: grid; grid-template-columns: minmax(0, 1fr); gap: 1.5rem 3rem; padding: 2.25rem 0 }
.manual nav { font-size: .875rem }
.manual nav ul { list-style: none; margin: .5rem 0 0; padding: 0 }
.manual nav li { padding: .2rem 0; overflow-wrap: anywhere }
.manual .search input, .head .search input { flex-basis: 10rem; width: 16rem }
.manual .search :focus-visible { outline-offset: -2px }
.head .search { flex-wrap: nowrap; max-width: 100% }
:is(.manual, .contents) a + a { margin-left: 0 }
.contents thead { display: none }
.contents table { border-top: 1px solid var(--line); font-size: 1rem; line-height: 1.7 }
.contents td:first-child { width: 16rem; font-weight: 600 }
.results { list-style: none; margin: 0; padding: 0 }
.results li { padding: 1rem 0; border-top: 1px solid var(--line); overflow-wrap: anywhere }
.results p { margin: .35rem 0 0; max-width: 80ch }
mark { border-radius: 3px; background: var(--accent-soft); color: inherit; font-weight: 600 }

/* Things to do, steps, plots */
.concerns { list-style: none; margin: 0 0 2.25rem; padding: 0 1.25rem; border: 1px solid var(--line); border-radius: 10px; background: var(--raised) }
.concerns li { display: flex; flex-wrap: wrap; align-items: center; gap: .75rem 0; padding: 1rem 0 }
.concerns li + li { border-top: 1px solid var(--line) }
.concerns .square { align-self: start }
.concerns div { flex: 1 1 14rem; min-width: 0; margin-right: 1rem; overflow-wrap: anywhere }
.concerns p { margin: 0; color: var(--soft) }
.steps { list-style: none; margin: 0; padding: 0 }
.steps li { display: flex; gap: 1rem; position: relative; padding-bottom: 1.5rem }
.steps li:not(:last-child)::before { content: ""; position: absolute; left: calc(.75rem - .5px); top: 1.9rem; bottom: .4rem; border-left: 1px solid var(--line) }
.steps li > div { min-width: 0; font-weight: 400; color: var(--ink) }
.steps li:last-child { padding: 0 }
.steps p { margin: .35rem 0 0; max-width: 80ch }
.acts { list-style: none; margin: 0; padding: 0 }
.acts li { display: flex; align-items: center; gap: 1.25rem; margin-bottom: .75rem }
.acts .button { width: 6.5rem }
.confirm { max-width: 40rem; padding: 2.25rem 0 }
.confirm ul { margin: 1.25rem 0; padding-left: 1.25rem }
.confirm li { margin-bottom: .4rem }
.choice + .hint { margin: .4rem 0 1.25rem; max-width: none; font-size: .875rem }
.check small { display: block; padding-left: 1.6rem }
.plots { display: grid; gap: 2rem 3rem }
.plot { margin: 0; min-width: 0 }
.plot figcaption { margin-bottom: .75rem; color: var(--soft); font-size: .9375rem }
.plot strong { display: block; color: var(--ink); font-size: 1.75rem; line-height: 1.2; font-weight: 650; letter-spacing: -.02em }
.plot > svg { display: block; overflow: visible; margin-left: 3.5rem; width: calc(100% - 3.5rem) }
.plot line { stroke: var(--line) }
.plot text { fill: var(--soft); font-size: .8125rem }
.plot circle { fill: var(--accent) }
.plot rect { fill: var(--plot) }
.plot polyline { fill: none; stroke: var(--accent); stroke-width: 2; stroke-linejoin: round; vector-effect: non-scaling-stroke }
.plot .now { fill: none; stroke: var(--plot); stroke-width: 1.5 }
.disk { display: block; border-radius: 4px }
.disk rect { fill: var(--plot) }
.disk .free { fill: var(--line) }
.live:not(:last-child) { margin-bottom: 2rem }
.live p { margin: 0 }
progress { display: block; width: 100%; height: .5rem; margin: .6rem 0; border: 0; border-radius: 4px; background: var(--line); appearance: none; overflow: hidden }
progress::-webkit-progress-bar { background: var(--line) }
progress::-webkit-progress-value { background: var(--accent) }
progress::-moz-progress-bar { background: var(--accent) }

@media (min-width: 48rem) {
  .matrix td:not([colspan]) { white-space: nowrap }
  .matrix tbody th { min-width: 5.5rem }
  .facts { grid-template-columns: repeat(4, auto) }
  .plots { grid-template-columns: 1fr 1fr }
  .rules { grid-template-columns: 10rem minmax(0, 1fr) }
}
@media (min-width: 60rem) {
  .subject { grid-template-columns: minmax(0, 1fr) minmax(0, 1fr) }
  .facts { grid-template-columns: 1fr 1fr }
  .manual { grid-template-columns: 13rem minmax(0, 1fr) }
  .manual .search button { display: none }
  .manual nav { position: sticky; top: 1rem; align-self: start; max-height: calc(100vh - 2rem); overflow-y: auto }
}
@media (min-width: 70rem) {
  section > :first-child .legend { display: block }
}

@media (max-width: 59.99rem) {
  .platforms { grid-template-columns: 14ch }
}

/* Narrow: a row becomes a card, and each cell names its column */
@media (max-width: 47.99rem) {
  .platforms { grid-template-columns: repeat(auto-fill, 14ch) }
  .list thead { position: absolute; clip-path: inset(50%) }
  .list, .list :is(tbody, th, td) { display: block }
  .list tr { display: grid; grid-template-columns: minmax(0, 1fr); padding: .9rem 0; border-bottom: 1px solid var(--line) }
  .list tbody tr:last-child { padding-bottom: 0; border: 0 }
  .list :is(th, td) { width: auto !important; min-width: 0; padding: 0; border: 0 }
  .list th { order: -1 }
  .list td { position: relative; margin-top: .3rem; padding-left: 7.5rem; text-align: left }
  .list td::before { content: attr(data-label); position: absolute; left: 0; color: var(--soft); font-size: .875rem }
  .list :is(.number, .short) { white-space: normal; text-align: left }
  .prose thead { display: none }
  .prose :is(table, tbody, tr, th, td) { display: block }
  .prose tr { padding: .75rem 0; border-bottom: 1px solid var(--line) }
  .prose tr:last-child { border: 0 }
  .prose tr :is(th, td) { min-width: 0; padding: .1rem 0; border: 0; text-align: left !important }
  .prose td:first-child { width: auto; font-weight: 600 }
  .prose td:empty { display: none }
  .prose:not(.contents) td + td[data-label]::before { content: attr(data-label) ": "; color: var(--soft); font-size: .875rem }
  .line small { display: inline; margin-left: .5rem }
  .matrix tr { grid-template-columns: 1fr 1fr; gap: .2rem 1rem }
  .matrix th, .matrix [colspan] { grid-column: 1 / -1 }
  .matrix td { margin: 0; padding: 0; font-size: .875rem }
  .matrix td::before { position: static; margin-right: .4em }
  .matrix [colspan]::before { content: none }
  .matrix td.cell { display: flex; flex-direction: row-reverse; justify-content: flex-end; align-items: center; gap: .5em }
  .matrix .cell::before { margin: 0; color: inherit; font-family: var(--mono); font-size: .8125rem }
}
`
