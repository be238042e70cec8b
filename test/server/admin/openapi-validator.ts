import { Ajv2020, type ValidateFunction } from 'ajv/dist/2020.js'

/** A response and its operation. `template` is a path in the OpenAPI document. */
export interface ResponseToValidate {
  readonly template: string
  readonly method: string
  readonly status: number
  readonly json: unknown
}

/** Validates a response against an OpenAPI 3.1 document, and returns the errors. */
export interface OpenApiValidator {
  (answer: ResponseToValidate): string[]
  /** Validates a value against a named schema. */
  named(name: string, value: unknown): string[]
}

// biome-ignore lint/suspicious/noExplicitAny: the document is what is tested
export function createOpenApiValidator(document: any): OpenApiValidator {
  const ajv = new Ajv2020({ strict: true, strictRequired: false, allErrors: true, allowUnionTypes: true })
  ajv.addFormat('date-time', /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z$/)
  for (const word of ['openapi', 'info', 'security', 'paths', 'components']) ajv.addKeyword(word)
  ajv.addSchema(document, 'api')
  const listErrors = (validate: ValidateFunction | undefined, value: unknown): string[] => {
    if (validate === undefined) return ['the document says nothing about it']
    return validate(value) ? [] : [ajv.errorsText(validate.errors)]
  }
  const check = ({ template, method, status, json }: ResponseToValidate): string[] => {
    const { responses } = document.paths[template][method]
    const key = String(status) in responses ? String(status) : 'default'
    const parts = ['paths', template, method, 'responses', key, 'content', 'application/json', 'schema']
    const pointer = parts.map((part) => part.replaceAll('~', '~0').replaceAll('/', '~1')).join('/')
    return listErrors(ajv.getSchema(`api#/${encodeURI(pointer)}`), json)
  }
  return Object.assign(check, {
    named: (name: string, value: unknown) => listErrors(ajv.getSchema(`api#/components/schemas/${name}`), value),
  })
}
