import fc from 'fast-check'
import { expect, test } from 'vitest'
import { renderMarkdown } from '../../../src/server/ui/markdown.ts'

const render = (text: string) =>
  renderMarkdown(text, { isServed: (url) => url === 'ok.md', topLevel: 3, idPrefix: 'readme-' }).html

test('no combination of Markdown and HTML yields a script, a handler, an image or an unsafe link', () => {
  const fragments = fc.constantFrom(
    ...[
      '<script>',
      '<img src=x onerror=a>',
      '<a name="',
      '"></a>',
      '<!--',
      '-->',
      '<pre>',
      '<br>',
      '<scr',
      'ipt>',
      '"',
    ],
    ...['[a](', '![a](', 'javascript:a', 'JaVa&#115;cript:a', 'data:image/png;a', '//evil.example', ')', '<', '>'],
    ...['\n', '\n\n', '```', '# ', '|a|\n|:-:|\n', '[a]: ', '[a]', ' onclick=', '`', '*'],
    ...[
      '<a href="',
      '<img alt="',
      '">',
      '<svg>',
      '<math>',
      '<style>',
      '<noscript>',
      '</noscript>',
      '<p style="',
      '<form>',
    ],
  )
  const safe =
    /^<\/?(?:p|span|h[3-6]|em|strong|code|pre|br|hr|ul|li|blockquote|div|table|thead|tbody|tr|th|td)(?: (?:id|class|tabindex|align|data-label)="[^"]*")*(?: \/)?>$/
  const isSafe = (parts: string[]) =>
    (render(parts.join('')).match(/<[^>]*>/g) ?? []).every(
      (tag) => safe.test(tag) || /^<(?:\/a|a href="#[^"]*")>$/.test(tag),
    )
  fc.assert(fc.property(fc.array(fragments, { maxLength: 12 }), isSafe), { seed: 1, numRuns: 3_000 })
})

test('the tables of terraform-docs are readable, and their anchors work', () => {
  const html = render(
    '<!-- BEGIN_TF_DOCS -->\n\n| Name | Default |\n|--|:-:|\n| <a name="input_tags"></a> [tags](#input\\_tags) | <pre>{<br/>}</pre> |',
  )
  expect(html).toContain(
    '<td class="short" data-label="Name"><span id="readme-input_tags"></span> <a href="#readme-input_tags">tags</a></td>',
  )
  expect(html).toContain('<td class="short" data-label="Default" align="center"><pre tabindex="0">{<br />}</pre></td>')
  expect(html).not.toMatch(/BEGIN_TF_DOCS|style=/)
})

test('relative links to unserved files and external images become text', () => {
  expect(render('[a](ok.md) [b](examples/x) [![CI](https://x.example/b.svg)](https://x.example/)')).toBe(
    '<p><a href="ok.md">a</a> <span>b</span> <a href="https://x.example/"><span>CI</span></a></p>\n',
  )
})

test.each([
  [
    '<center><h1>Net</h1><a href="https://x.example"><img src="https://x.example/b.svg"></a></center>',
    '<div><h3>Net</h3></div>',
  ],
  [
    '<!-- a\n\nb --><details><summary>More</summary>\n\n*a*',
    '<details><summary>More</summary>\n<p><em>a</em></p>\n</details>',
  ],
  ['in <region> and <title>\n\n`<b>`', '<p>in &lt;region&gt; and &lt;title&gt;</p>\n<p><code>&lt;b&gt;</code></p>\n'],
  ['</div></main><p id="main" class="notice">a', '<p id="readme-main">a</p>'],
])('sanitizes the HTML %j to %j', (text, expected) => {
  expect(render(text)).toBe(expected)
})

test('rendered headings skip no level, and duplicate headings get different IDs', () => {
  expect(render('### Use it\n\n# Use it')).toBe(
    '<h3 id="readme-use-it">Use it</h3>\n<h3 id="readme-use-it-1">Use it</h3>\n',
  )
})
