/** Not the caches in `node_modules`, whose files other tests create and delete during the copy. */
const INSTALLED = 'node_modules/* node_modules/.bin node_modules/.package-lock.json'

/** A shell command that copies the installed packages into the directory `$1`, as hard links if it can. */
export const COPY_NODE_MODULES_COMMAND = `mkdir "$1/node_modules" &&
  { cp -a --link ${INSTALLED} "$1/node_modules" 2>/dev/null || cp -a --remove-destination ${INSTALLED} "$1/node_modules"; }`
