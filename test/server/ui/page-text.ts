/** Removes tags, and decodes entities. */
export function readable(text: string): string {
  const entities: Record<string, string> = { lt: '<', gt: '>', quot: '"', '#39': "'", amp: '&' }
  return text.replaceAll(/<[^>]*>/g, '').replaceAll(/&(lt|gt|quot|#39|amp);/g, (_all, name) => entities[name] ?? '')
}

export interface RenderedCodeBlock {
  readonly caption: string
  /** The attributes of the enclosing element, which name the radio options that show the block. */
  readonly part: string
  /** As it would be copied. */
  readonly code: string
}

/** Returns a page's code blocks in order. */
export function extractCodeBlocks(html: string): RenderedCodeBlock[] {
  const pattern =
    /(?:<div ([^>]*)>)?<figure class="code">\s*<figcaption><span>(.*?)<\/span>.*?<pre><code>(.*?)<\/code><\/pre>/gs
  return [...html.matchAll(pattern)].map(([, part = '', caption = '', code = '']) => ({
    caption: readable(caption),
    part,
    code: readable(code),
  }))
}
