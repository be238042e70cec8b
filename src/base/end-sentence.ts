/** Adds a period, unless the text has one or ends with a URL, which the period would become part of. */
export function endSentence(text: string): string {
  return /(?:[.!?]|:\/\/\S+)$/.test(text) ? text : `${text}.`
}
