import { checkText, type TextDecodeResult } from '../../base/files/text-file.ts'

const BYTE_ORDER_MARK = /^\ufeff/

/**
 * Decodes a file that Terraform, OpenTofu or Terragrunt reads, and reports the encodings that they reject. They read
 * only UTF-8. They skip a byte order mark in HCL, but not in JSON or in a CLI configuration.
 */
export function decodeTerraformFileOrProblem(bytes: Buffer, syntax: 'hcl' | 'json' | 'cliConfig'): TextDecodeResult {
  const text = bytes.toString()
  if (syntax !== 'hcl' && BYTE_ORDER_MARK.test(text))
    return { problem: 'begins with a byte order mark (BOM), which clients reject; save it as UTF-8 without BOM' }
  return checkText(text.replace(BYTE_ORDER_MARK, ''))
}
