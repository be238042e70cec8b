/** How long a metadata response may take. Clients give up after 10 s; the rest is left for the network. */
export const MIRROR_METADATA_RESPONSE_TIMEOUT_MS = 8_000
