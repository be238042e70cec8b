#!/bin/sh
# Installs or upgrades the terramirror command from the mirror that served this script. It needs no root.
#
#   sh install.sh [DIRECTORY] [--mirror URL] [--ca-file FILE]
#
# It writes the link DIRECTORY/terramirror, and the files in DIRECTORY/.terramirror. Delete both to uninstall.
# The braces make a truncated copy of this script a syntax error, so that it does nothing.
{
set -eu
umask 022
unset NODE_OPTIONS

default_mirror='@MIRROR@'
mirror_ca='@CA@'
release='@RELEASE@'
program_sha256='@PROGRAM_SHA256@'
node_platform='@NODE_PLATFORM@'
node_sha256='@NODE_SHA256@'
glibc_sha256='@GLIBC_SHA256@'

hide_logins() { LC_ALL=C sed 's|://.*@|://***@|'; }
say() { printf 'terramirror: %s\n' "$*" | hide_logins >&2; }
fail() { say "$*"; exit 1; }
has() { command -v "$1" >/dev/null 2>&1; }
lower_case() { sed y/ABCDEFGHIJKLMNOPQRSTUVWXYZ/abcdefghijklmnopqrstuvwxyz/; }
is_curl_confined() { case $(command -v curl) in */snap/bin/*) true ;; *) false ;; esac; }
uses_curl() { has curl && ! { is_curl_confined && has wget; }; }
has_gnu_wget() { wget --help 2>&1 | grep -q ca-certificate; }
is_on_path() { case :$PATH: in *:"$1":* | *:"$1"/:*) true ;; *) false ;; esac; }
show_log() { { grep '^curl: ' "$work/log" || cat "$work/log"; } | hide_logins | sed 's/^/  /' >&2; }

# Keeps the escapes that are already there.
percent_encode() { LC_ALL=C sed 's/%/%25/g; s/%25\([0-9A-Fa-f]\{2\}\)/%\1/g; s/@/%40/g; s/ /%20/g; s/#/%23/g; s/?/%3F/g; s/\\/%5C/g'; }

# read_mirror URL. Escapes the login, so that curl, wget and the command all agree on where it ends.
# No message repeats the URL, because the password of a malformed URL could be anywhere.
read_mirror() {
  expected='--mirror: expected a URL such as https://mirror.example.com/'
  case $1 in *[[:cntrl:]]*) fail "$expected, without a line break" ;; https://?* | http://?*) ;; *) fail "$expected" ;; esac
  address=${1#*://} login=''
  case $address in
    *:*/*@*) fail '--mirror: cannot tell where the password ends; write "/" in a password as %2F, and "@" in a path as %40' ;;
    */*@*) ;;
    *@*) login=$(printf '%s\n' "${address%@*}" | percent_encode)@ address=${address##*@} ;;
  esac
  printf '%s\n' "${address%%/*}" | grep -Eq '^(\[.*\]|[^:]+)(:[0-9]*)?$' || fail "$expected; if it has a password, put it in quotes"
  mirror=${1%%://*}://$login${address%/}/
}

read_arguments() {
  directory='' mirror='' ca_file=${TERRAMIRROR_CA_FILE-}
  while [ $# -gt 0 ]; do
    case $1:$#:$directory in
      --mirror:[!1]*) read_mirror "$2"; shift ;;
      --ca-file:[!1]*) ca_file=$2; shift ;;
      [!-]*:) directory=$1 ;;
      *) say "cannot use \"${1##*@}\"; the arguments are [DIRECTORY] [--mirror URL] [--ca-file FILE]"; exit 2 ;;
    esac
    shift
  done
  [ -z "$ca_file" ] || grep -qs 'BEGIN CERTIFICATE' "$ca_file" || fail "cannot read a certificate in PEM format from $ca_file"
}

check_machine() {
  case $(uname -m) in x86_64) cpu=x64 ;; aarch64) cpu=arm64 ;; *) cpu=$(uname -m) ;; esac
  system=$(uname -s)
  case $system in
    MINGW* | MSYS* | CYGWIN*) fail "on Windows, run: npm install --global --allow-remote=root ${mirror:-$default_mirror}install/terramirror.tgz" ;;
  esac
  has curl || has wget || fail 'this script needs curl or wget'
  has sha256sum || has shasum || fail 'this script needs sha256sum or shasum'
  for tool in tar gzip; do has $tool || fail "this script needs $tool"; done
}

choose_directory() {
  current=$(command -v terramirror) || true
  if [ -n "$current" ] && [ -w "${current%/*}/.terramirror" ]; then echo "${current%/*}"; return; fi
  for each in /usr/local/bin "${HOME-}/.local/bin" "${HOME-}/bin"; do
    if is_on_path "$each" && mkdir -p "$each" 2>/dev/null && [ -w "$each" ]; then echo "$each"; return; fi
  done
  echo "${HOME-}/.local/bin"
}

# remove_old DIRECTORY MINUTES. It spares a symbolic link.
remove_old() { find "$1" -maxdepth 0 -type d -mmin "+$2" -exec rm -rf {} \; 2>/dev/null || true; }

# A name such as work.backup looks like ours, so the contents must match too.
remove_abandoned_work() {
  for each in "$releases"/work.??????; do
    if [ -f "$each/probe" ]; then remove_old "$each" 120; fi
  done
}

# A release stays for two days after it was replaced, because commands may still be running from it.
remove_replaced_releases() {
  for each in "$releases"/????????????????; do
    case ${each##*/} in *[!0-9a-f]*) continue ;; esac
    if [ -f "$each/fingerprint" ] || [ -f "$each/lib/dist/terramirror.js" ]; then remove_old "$each" 2880; fi
  done
}

# The work directory is not in /tmp, which may forbid programs. From here, a rename puts the files in place.
open_work_directory() {
  directory=${directory:-$(choose_directory)}
  case $directory in /*) ;; *) directory=$PWD/${directory#./} ;; esac
  case $directory in *[:\\]*) fail "cannot install in $directory, because it has a colon or a backslash; name another directory: sh -s DIRECTORY" ;; esac
  # Node.js would resolve ".." before symbolic links.
  case $directory/ in */../*) directory=$(mkdir -p "$directory" && cd -P "$directory" && pwd) ;; esac
  directory=${directory%/}
  releases=$directory/.terramirror
  [ ! -d "$directory/terramirror" ] || fail "$directory/terramirror is a directory; move it, or name another directory: sh -s DIRECTORY"
  if ! mkdir -p "$releases" || ! work=$(mktemp -d "$releases/work.XXXXXX"); then
    fail "cannot write to $directory; name another directory: sh -s DIRECTORY"
  fi
  trap 'rm -rf "$work"' EXIT
  trap 'exit 130' HUP INT TERM
  remove_abandoned_work
  echo '#!/bin/sh' 2>/dev/null >"$work/probe" || fail "cannot write to $releases; is the disk full?"
  chmod 755 "$work/probe"
  "$work/probe" 2>/dev/null || fail "programs cannot run in $directory, which may be mounted noexec; name another directory: sh -s DIRECTORY"
}

# An upgrade from the same mirror keeps the arguments that it does not repeat.
recall_arguments() {
  previous=$(readlink "$directory/terramirror") || true
  previous=$directory/${previous%/*}
  if [ "$(cat "$previous/default-mirror" 2>/dev/null)" = "$default_mirror" ]; then
    mirror=${mirror:-$(cat "$previous/lib/mirror/url" 2>/dev/null || true)}
    [ ! -f "$previous/given-ca.pem" ] || ca_file=${ca_file:-$previous/given-ca.pem}
  fi
  mirror=${mirror:-$default_mirror}
  # The file may have a private key too.
  sed -n '/-BEGIN CERTIFICATE-/,/-END CERTIFICATE-/p' <"${ca_file:-/dev/null}" >"$work/given-ca.pem"
  printf %s "$mirror_ca" | cat - "$work/given-ca.pem" >"$work/ca.pem"
}

# is_in_network ADDRESS NETWORK/BITS, for IPv4
is_in_network() (
  echo "$1.$2" | grep -Eq '^([0-9]+\.){7}[0-9]+/[0-9]+$' || exit 1
  IFS=./
  # shellcheck disable=SC2086
  set -- $1 $2
  [ $(((($1 ^ $5) << 24 | ($2 ^ $6) << 16 | ($3 ^ $7) << 8 | ($4 ^ $8)) >> (32 - $9))) = 0 ]
)

# BusyBox's wget ignores no_proxy, and GNU wget and curl each understand only some of the entries that the command does.
is_in_no_proxy() (
  set -f
  authority=$(echo "$mirror" | lower_case | sed 's|^[^/]*//||; s|/.*||; s|.*@||')
  case $mirror in https:*) port=443 ;; *) port=80 ;; esac
  case $authority in *:*[0-9]) ;; *) authority=$authority:$port ;; esac
  host=${authority%:*}
  for entry in $(echo "${no_proxy-},${NO_PROXY-}" | lower_case | sed 's/,/ /g'); do
    name=${entry#\*}
    case .$host in *."${name#.}" | ".[$name]") exit 0 ;; esac
    case .$authority in *."${name#.}") exit 0 ;; esac
    if [ "$entry" = '*' ] || is_in_network "$host" "$entry"; then exit 0; fi
  done
  exit 1
)

# download URL FILE [CA_FILE]
download() {
  if uses_curl; then
    # Without --location, curl would save the body of a redirect. The command itself follows none.
    # A .curlrc is read, because it may name a proxy, but it must not add the headers to the file.
    curl --fail --silent --show-error --globoff --no-include --location --max-redirs 0 --connect-timeout 10 --speed-time 60 ${3:+--cacert "$3"} --output "$2" "$1"
  elif has_gnu_wget; then
    wget --no-verbose --tries 1 --timeout 60 ${3:+--ca-certificate "$3"} -O "$2" "$1"
  else
    # BusyBox follows every redirect, and would send the login along. The mirror itself needs none for these files.
    # Some builds of BusyBox crash on wget's own option for a time limit.
    env ${3:+"SSL_CERT_FILE=$3"} timeout 600 wget -q -O "$2" "$(printf '%s\n' "$1" | LC_ALL=C sed 's|://[^/]*@|://|')"
  fi
}

sha256() { if has sha256sum; then sha256sum; else shasum -a 256; fi; }

# unpack NAME SHA256: downloads an archive, verifies it, and unpacks it into the new release.
unpack() {
  url=${mirror}install/$1
  # During an upgrade, some replicas still serve the files of the previous release.
  for pause in 0 1 1 1 2; do
    sleep $pause
    : >"$work/log"
    advice='If this machine knows the mirror by another URL, or needs a CA for it, pass them: sh -s -- --mirror URL --ca-file FILE'
    # A reverse proxy may have a certificate from another CA than the mirror's own.
    { { [ -s "$work/ca.pem" ] && download "$url" "$work/$1" "$work/ca.pem"; } || download "$url" "$work/$1"; } 2>>"$work/log" || continue
    found=$(sha256 <"$work/$1")
    if [ "${found%% *}" = "$2" ]; then
      reason=$(tar -xzof "$work/$1" -C "$work/$release" 2>&1) && rm "$work/$1" && return
      fail "cannot unpack $1 in $releases, so nothing was installed: $reason"
    fi
    echo "its SHA-256 is ${found%% *}, but this script expects $2" >"$work/log"
    advice='If the mirror was upgraded since this script was downloaded, download the script again.'
  done
  say "cannot download $url, so nothing was installed"; show_log
  [ -z "${http_proxy-}${https_proxy-}${HTTPS_PROXY-}" ] || say "a proxy is set. If it cannot reach the mirror, add the mirror's host to no_proxy"
  ! grep -Eq ' 404($|[: ])' "$work/log" || advice="Ask the mirror's operator whether installer.enabled is off, or a reverse proxy does not forward this path."
  ! grep -Eq 'server returned error: .* 40[13]' "$work/log" || advice="BusyBox's wget cannot keep a password from other hosts, so it got none. If the URL needs one, install curl (apk add curl), or let the reverse proxy serve /install/ without it."
  ! grep -q 'TLS error from peer' "$work/log" || advice='This wget cannot connect on its own. Install curl or openssl.'
  ! is_curl_confined || has wget || advice='The curl of Snap cannot write to most directories. Install wget, or curl with apt.'
  [ -s "$work/log" ] || advice="Check that $releases has 200 MB of free space."
  fail "$advice"
}

node_runs() { "$1" -e 'process.exit(parseInt(process.versions.node) >= 24 ? 0 : 1)' </dev/null >/dev/null 2>"$work/log"; }

add_node_of_mirror() {
  [ "$system-$cpu" = "$node_platform" ] || return 1
  unpack node.tgz "$node_sha256"
  node_runs "$node/bin/node" && return
  if [ -n "$glibc_sha256" ]; then
    # Alpine has another C library.
    unpack glibc.tgz "$glibc_sha256"
    mv "$node/bin/node" "$node/glibc/node"
    mv "$node/glibc/start" "$node/bin/node"
    node_runs "$node/bin/node" && return
  fi
  say "the mirror's Node.js does not run in $releases"; show_log
  rm -r "$node"
  return 1
}

add_node_of_path() {
  found=$(command -v node) && node_runs "$found" || return 1
  # The shim of a version manager would choose a version by the current directory.
  case $found in /usr/* | /opt/homebrew/* | /snap/*) ;; *) found=$("$found" -p process.execPath </dev/null) ;; esac
  mkdir -p "$node/bin" && ln -s "$found" "$node/bin/node"
}

explain_missing_node() {
  say "this machine ($system, $cpu) needs Node.js 24 or newer on the PATH, because the mirror has none that runs here"
  [ "$system" != Darwin ] || fail 'run "brew install node", and then this script again'
  ! has apk || fail 'run "apk add nodejs", and then this script again'
  fail "install Node.js, and run this script again. For Linux on x64 and arm64, the mirror's operator can also give you the offline package, which includes Node.js"
}

command_runs() { "$1/terramirror" --version </dev/null >"$work/version" 2>"$work/log"; }

# It changes with the content, the mode or the time of any file of the program.
fingerprint() { (cd "$1" && tar -cf - terramirror lib/dist lib/node_modules) 2>/dev/null | sha256; }

is_intact() { [ "$(fingerprint "$1")" = "$(cat "$1/fingerprint" 2>/dev/null)" ] && command_runs "$1"; }

# Another URL or CA must first prove itself in a download.
is_up_to_date() {
  [ "$(cat "$1/lib/mirror/url" "$1/lib/mirror/ca.pem" 2>/dev/null)" = "$(echo "$mirror"; cat "$work/ca.pem")" ] && is_intact "$1"
}

# A release has the layout of the offline package, and its launcher.
add_release() {
  say "downloading the command from $mirror"
  new=$work/$release node=$work/$release/node
  mkdir "$new"
  unpack terramirror.tgz "$program_sha256"
  mv "$new/package" "$new/lib"
  cp "$new/lib/dist/launcher.sh" "$new/terramirror"
  chmod 755 "$new/terramirror"
  add_node_of_mirror || add_node_of_path || explain_missing_node
  command_runs "$new" || { say "the command does not run in $releases, so nothing was installed"; show_log; exit 1; }
  fingerprint "$new" >"$new/fingerprint"
  if [ -e "$releases/$release" ] && ! is_intact "$releases/$release"; then mv "$releases/$release" "$work/damaged"; fi
  # This fails if another job has installed the same release in the meantime.
  mv "$new" "$releases/" 2>/dev/null || true
  command_runs "$releases/$release" || fail "cannot write $releases/$release"
}

activate_release() {
  printf '%s\n' "$mirror" >"$work/url"
  mv -f "$work/url" "$work/ca.pem" "$releases/$release/lib/mirror/"
  printf '%s\n' "$default_mirror" >"$work/default-mirror"
  mv -f "$work/default-mirror" "$work/given-ca.pem" "$releases/$release/"
  other=$(readlink "$directory/terramirror") || true
  case $other in '' | .terramirror/*) ;; *) say "replacing the link to $other; upgrades of that copy will no longer change this command" ;; esac
  if [ -z "$other" ] && [ -e "$directory/terramirror" ]; then say "replacing the file $directory/terramirror"; fi
  ln -s ".terramirror/$release/terramirror" "$work/terramirror"
  mv -f "$work/terramirror" "$directory/terramirror"
  case $previous in "$releases"/*) touch -c "$previous" ;; esac
  touch -c "$releases/$release"
  remove_replaced_releases
}

report() {
  say "installed $(cat "$work/version") as $directory/terramirror. It uses the mirror $mirror"
  case $mirror in http:*) say "that URL is not encrypted. If the mirror is behind a reverse proxy, its operator must set publicUrl" ;; esac
  if ! is_on_path "$directory"; then
    say "$directory is not on the PATH. Run this, and add it to your shell's profile:"
    # shellcheck disable=SC2016
    printf '  export PATH="%s:$PATH"\n' "$(printf '%s\n' "$directory" | sed 's/["$`]/\\&/g')" >&2
  elif hash -r && current=$(command -v terramirror) && [ "$(readlink "$current")" != ".terramirror/$release/terramirror" ]; then
    say "$current comes first on the PATH. Remove it to use the new command"
  fi
}

read_arguments "$@"
check_machine
open_work_directory
recall_arguments
! is_in_no_proxy || unset http_proxy https_proxy HTTPS_PROXY all_proxy ALL_PROXY
is_up_to_date "$releases/$release" || add_release
activate_release
report
}
