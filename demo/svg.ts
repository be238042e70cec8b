import { stripVTControlCharacters } from 'node:util'

/*
 * Draws what a terminal shows as an SVG. Text is fixed to its columns with `textLength`, whatever fonts the reader has,
 * and box characters are drawn as lines, so that they meet.
 */

const CELL = { width: 8, height: 17 }
const MARGIN = { side: 20, top: 48, bottom: 16 }
const FONT = 'ui-monospace, SFMono-Regular, Menlo, Consolas, "DejaVu Sans Mono", monospace'
const COLORS = { ground: '#0d1117', bar: '#161b22', text: '#d6dde6', dim: '#8b949e' }
/** The colors of the SGR codes that the screen uses. */
const SGR_COLORS: Readonly<Record<string, string>> = {
  '2': COLORS.dim,
  '31': '#ff7b72',
  '32': '#56d364',
  '33': '#e3b341',
  '36': '#79c0ff',
}
/** From the middle of a cell: left, right, up, down. */
const BOX_ARMS: Readonly<Record<string, string>> = {
  '─': 'lr',
  '│': 'ud',
  '┌': 'rd',
  '┐': 'ld',
  '└': 'ru',
  '┘': 'lu',
}

interface Run {
  readonly text: string
  readonly column: number
  readonly color: string
  readonly bold: boolean
}

/** Renders lines with ANSI colors as a terminal window. */
export function renderTerminalSvg(lines: readonly string[], title = 'npm run demo'): string {
  const columns = Math.max(...lines.map((line) => stripVTControlCharacters(line).length))
  const width = columns * CELL.width + 2 * MARGIN.side
  const height = lines.length * CELL.height + MARGIN.top + MARGIN.bottom
  const rows = lines.map((line, row) =>
    splitIntoRuns(line)
      .map((run) => drawRun(run, row))
      .join(''),
  )
  const dots = ['#ff5f57', '#febc2e', '#28c840'].map(
    (fill, index) => `<circle cx="${20 + 18 * index}" cy="16" r="5.5" fill="${fill}"/>`,
  )
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" width="${width}" height="${height}" role="img" aria-label="What ${title} prints">
<rect width="${width}" height="${height}" rx="8" fill="${COLORS.ground}"/>
<path d="M0 32V8a8 8 0 0 1 8-8H${width - 8}a8 8 0 0 1 8 8V32z" fill="${COLORS.bar}"/>
${dots.join('')}<text x="${width / 2}" y="20.5" text-anchor="middle" fill="${COLORS.dim}" font-family='${FONT}' font-size="12.5">${title}</text>
<g font-family='${FONT}' font-size="13" xml:space="preserve">
${rows.filter((row) => row !== '').join('\n')}
</g>
</svg>
`
}

/** Splits a line into runs of the same style. */
function splitIntoRuns(line: string): Run[] {
  const runs: Run[] = []
  let [column, color, bold] = [0, COLORS.text, false]
  // Odd parts are the codes between the texts.
  // biome-ignore lint/suspicious/noControlCharactersInRegex: ANSI codes begin with one
  line.split(/\x1b\[(\d+)m/).forEach((part, index) => {
    if (index % 2 === 0) {
      if (part !== '') runs.push({ text: part, column, color, bold })
      column += part.length
    } else if (part === '1') bold = true
    else if (part === '22') [bold, color] = [false, COLORS.text]
    else color = SGR_COLORS[part] ?? COLORS.text
  })
  return runs
}

function drawRun({ text, column, color, bold }: Run, row: number): string {
  const shapes: string[] = []
  const weight = bold ? ' font-weight="bold"' : ''
  for (const match of text.matchAll(/[─│┌┐└┘]+|[▶◀]|[^─│┌┐└┘▶◀ ]+(?: [^─│┌┐└┘▶◀ ]+)*/g)) {
    const [word] = match
    const at = column + match.index
    if (BOX_ARMS[word.charAt(0)] !== undefined) shapes.push(drawBoxes(word, at, row, color))
    else if (word === '▶' || word === '◀') shapes.push(drawArrow(word, at, row, color))
    else {
      const length = word.length * CELL.width
      shapes.push(
        `<text x="${left(at)}" y="${top(row) + 13}" textLength="${length}" lengthAdjust="spacingAndGlyphs" fill="${color}"${weight}>${escapeXml(word)}</text>`,
      )
    }
  }
  return shapes.join('')
}

function drawBoxes(characters: string, column: number, row: number, color: string): string {
  const path = [...characters].map((character, index) => {
    const [x, y] = [left(column + index) + CELL.width / 2, top(row) + CELL.height / 2]
    const ends: Record<string, string> = {
      l: `H${x - CELL.width / 2}`,
      r: `H${x + CELL.width / 2}`,
      u: `V${y - CELL.height / 2}`,
      d: `V${y + CELL.height / 2}`,
    }
    return [...(BOX_ARMS[character] ?? '')].map((arm) => `M${x} ${y}${ends[arm]}`).join('')
  })
  return `<path d="${/^─+$/.test(characters) ? `M${left(column)} ${top(row) + CELL.height / 2}h${characters.length * CELL.width}` : path.join('')}" stroke="${color}" fill="none"/>`
}

function drawArrow(character: '▶' | '◀', column: number, row: number, color: string): string {
  const [tip, back] = character === '▶' ? [left(column + 1), left(column)] : [left(column), left(column + 1)]
  const y = top(row) + CELL.height / 2
  return `<path d="M${tip} ${y}L${back} ${y - 4}V${y + 4}z" fill="${color}"/>`
}

function left(column: number): number {
  return MARGIN.side + column * CELL.width
}

function top(row: number): number {
  return MARGIN.top + row * CELL.height
}

function escapeXml(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;')
}
