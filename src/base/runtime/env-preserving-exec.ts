/**
 * Defines `terramirror_run`, which takes the arguments of `env` and replaces the shell with that program. Descriptors,
 * ignored signals and limits survive that, as they would not survive Node.js.
 *
 * The environment does not: dash drops names such as `TF_VAR_a-b`, and every shell changes a few variables. So it is
 * rebuilt from the kernel's copy. `env -S` expands the values itself, which keeps them out of any list of arguments.
 * The `sh` of macOS keeps all names. BusyBox has no `env -S`, so if its `sh` drops names, those alone become arguments.
 */
export const ENV_PRESERVING_EXEC_SCRIPT = `terramirror_keep() {
  terramirror_count=$((terramirror_count + 1))
  export "_$terramirror_count=$1"
  terramirror_all="$terramirror_all \\\${_$terramirror_count}"
}
terramirror_run() {
  terramirror_count=0 terramirror_all= terramirror_script=
  if /usr/bin/env -S -0 >/dev/null 2>&1; then
    { terramirror_script=$(LC_ALL=C command -p sed -zn "/=/{s/'/'\\\\\\\\''/g;s/^/terramirror_keep '/;s/\\$/';/p}"); } 2>/dev/null </proc/self/environ
  elif case $(/usr/bin/env -i a-b= /bin/sh -c /usr/bin/env) in *a-b=*) false ;; esac; then
    set -- /usr/bin/env "$@"
    while IFS= read -r -d '' terramirror_entry; do
      case \${terramirror_entry%%=*} in [0-9]* | *[!A-Za-z0-9_]*) set -- "$terramirror_entry" "$@" ;; esac
    done 2>/dev/null </proc/self/environ
    set -- -- "$@"
  fi
  eval "$terramirror_script"
  if [ -n "$terramirror_all" ]; then set -- -S "-i -- $terramirror_all" /usr/bin/env "$@"; fi
  exec /usr/bin/env "$@"
}`
