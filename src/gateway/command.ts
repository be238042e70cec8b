import { type Command, InvalidArgumentError, Option } from 'commander'
import type { RunGatewayOptions } from './gateway.ts'

const POD_LABEL = 'app.kubernetes.io/name=terramirror-gateway'
const DNS_NAME = /^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$/

const EXAMPLES = `
Examples:
  terramirror gateway --certificate-domain mirror.example.com
  terramirror gateway --service-type LoadBalancer --watch-namespace ci
`

interface Options extends Omit<RunGatewayOptions, 'watchNamespaces' | 'podLabels' | 'certificateDomains'> {
  readonly watchNamespace?: string[]
  readonly podLabel?: string[]
  readonly certificateDomain?: string[]
}

/** `terramirror gateway`: implements the Kubernetes Gateway API until SIGTERM or SIGINT. */
export function addGatewayCommand(program: Command): void {
  const name = matching(DNS_NAME, 'a DNS name in lower case')
  const label = matching(/^[\w./-]+=[\w.-]*$/, 'KEY=VALUE')
  const controller = matching(/^[a-z0-9.-]+\/\S+$/, 'DOMAIN/PATH')
  const serviceType = new Option('--service-type <type>', 'the type of Service that each Gateway gets')
  const logLevel = new Option('--log-level <level>', 'how much to log')
  program
    .command('gateway')
    .description('expose a mirror in Kubernetes through the Gateway API')
    .option('--controller-name <name>', 'serve GatewayClasses with this name', controller, 'terramirror.dev/gateway')
    .addOption(serviceType.choices(['ClusterIP', 'LoadBalancer']).default('ClusterIP'))
    .option('--certificate-domain <domain>', 'a domain for generated certificates; repeatable', repeated(name))
    .option(
      '--authority-secret <name>',
      'the Secret for the CA of generated certificates',
      name,
      'terramirror-gateway-authority',
    )
    .option('--watch-namespace <name>', 'serve only this namespace; repeatable; default: all', repeated(name))
    .option('--namespace <name>', "the namespace of the gateway's pods; default: the current one", name)
    .option(
      '--pod-label <key=value>',
      `a label that selects the gateway's pods; repeatable; default: ${POD_LABEL}`,
      repeated(label),
    )
    .addOption(new Option('--kubeconfig <file>', "use this instead of the pod's service account").env('KUBECONFIG'))
    .option('--listen-address <ip>', 'the address to listen on; default: all')
    .option('--health-port <port>', 'the port for /healthz and /readyz', parsePort, 8081)
    .addOption(logLevel.choices(['debug', 'info', 'warn', 'error']).default('info'))
    .addHelpText('after', EXAMPLES)
    .action(run)
}

async function run(options: Options): Promise<void> {
  const { watchNamespace = [], certificateDomain = [], podLabel = [POD_LABEL], ...rest } = options
  const podLabels = Object.fromEntries(podLabel.map((pair) => pair.split('=')))
  const stopped = new Promise((resolve) => process.once('SIGTERM', resolve).once('SIGINT', resolve))
  const { runGateway } = await import('./gateway.ts')
  await runGateway(
    { ...rest, podLabels, watchNamespaces: watchNamespace, certificateDomains: certificateDomain },
    stopped,
  )
}

function matching(pattern: RegExp, expected: string): (text: string) => string {
  return (text) => {
    if (!pattern.test(text)) throw new InvalidArgumentError(`Expected ${expected}.`)
    return text
  }
}

function repeated(parse: (text: string) => string): (text: string, previous?: string[]) => string[] {
  return (text, previous = []) => [...previous, parse(text)]
}

function parsePort(text: string): number {
  if (!/^\d+$/.test(text) || Number(text) > 65_535) throw new InvalidArgumentError('Expected a port number.')
  return Number(text)
}
