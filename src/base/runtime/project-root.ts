const isBundled = !import.meta.url.includes('/runtime/project-root.')

/** The directory with `package.json` and the documentation. The bundle has all its files directly in `dist`. */
export const PROJECT_ROOT_URL = new URL(isBundled ? '../' : '../../../', import.meta.url)
