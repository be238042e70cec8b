import { type Command, Option } from 'commander'

/** Adds an option that can also be given by an environment variable. An empty value counts as none. */
export function addOptionWithEnvFallback(
  command: Command,
  flags: string,
  description: string,
  variable: string,
): Command {
  const option = new Option(flags, description).env(variable)
  return command.addOption(option).hook('preAction', () => {
    if (command.getOptionValue(option.attributeName()) === '') command.setOptionValue(option.attributeName(), undefined)
  })
}

/** Adds the options that name a mirror's private CA. The command's action receives them as `MirrorCaCliOptions`. */
export function addCaTrustOptions(command: Command): Command {
  addOptionWithEnvFallback(command, '--ca-file <file>', "the mirror's private CA certificate", 'TERRAMIRROR_CA_FILE')
  const description = 'fetch the CA certificate from the mirror, and check it against this fingerprint'
  return addOptionWithEnvFallback(command, '--ca-fingerprint <sha256>', description, 'TERRAMIRROR_CA_FINGERPRINT')
}
