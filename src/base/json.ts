import { tryOrUndefined } from './errors.ts'

/** Any JSON value, as `JSON.parse` gives it. */
export type JsonValue = null | boolean | number | string | JsonValue[] | JsonObject
export interface JsonObject {
  [key: string]: JsonValue
}

/** True for an object of parsed JSON; false for null, arrays and everything else. Looks at the outermost value only. */
export function isJsonObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

/** Undefined if the text is not JSON. */
export function parseJson(text: Buffer | string): JsonValue | undefined {
  return tryOrUndefined(() => JSON.parse(text.toString()))
}

/** Undefined if the text is not a JSON object. */
export function parseJsonObject(text: Buffer | string): JsonObject | undefined {
  const value = parseJson(text)
  return isJsonObject(value) ? value : undefined
}

/** The strings of a JSON array, other elements left out; empty for everything that is not an array. */
export function filterStringElements(value: JsonValue | undefined): string[] {
  return Array.isArray(value) ? value.filter((item) => typeof item === 'string') : []
}

/** A field as Go's JSON decoder finds it: the case of the key is ignored, and the last key that matches counts. */
export function getFieldIgnoringCase(object: JsonObject, lowerCaseName: string): JsonValue | undefined {
  const key = Object.keys(object).findLast((each) => each.toLowerCase() === lowerCaseName)
  return key === undefined ? undefined : object[key]
}
