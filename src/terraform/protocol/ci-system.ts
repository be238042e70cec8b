import { TOKEN_ENV_VARIABLE } from './client-configuration.ts'

/** Where jobs run: GitHub Actions, GitLab CI, Kubernetes. */
export const CI_SYSTEMS = ['github', 'gitlab', 'pod'] as const
export type CiSystem = (typeof CI_SYSTEMS)[number]

/** The expression by which a GitHub workflow reads its static token. */
export const GITHUB_TOKEN_SECRET_REFERENCE = `\${{ secrets.${TOKEN_ENV_VARIABLE} }}`

/** The entry of `env` by which a container reads its static token. */
export const CI_POD_TOKEN_ENV_YAML = `{ name: ${TOKEN_ENV_VARIABLE}, valueFrom: { secretKeyRef: { name: terramirror-client, key: token } } }`

/** YAML comments that say where to store a static token. */
export const CI_TOKEN_STORAGE_HINTS: Readonly<Record<CiSystem, string>> = {
  github: `# Store the token first: gh secret set ${TOKEN_ENV_VARIABLE}`,
  gitlab: `# Store the token first, as the masked CI/CD variable ${TOKEN_ENV_VARIABLE}.`,
  pod: '# Store the token first: kubectl create secret generic terramirror-client --from-literal=token=TOKEN',
}
