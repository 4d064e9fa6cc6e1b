/** The other side of a socket, as the transport sees it. */
export interface RemoteEndpoint {
  /** Its IP address in any standard notation; empty if the socket has already closed. */
  readonly address: string;
  /** Its certificate in PEM, only if that was verified against `tls-ca`; otherwise empty. */
  readonly certificate: string;
  /** The `x-forwarded-for` headers of its request, joined by commas. */
  forwardedFor(): string;
}

/**
 * A node sends this header when it connects to a peer. In a cluster without keys, the rules for
 * clients then do not apply, but the connection is accepted only if it authenticates as a node.
 */
export const PEER_LINK_HEADER = 'orlop-peer';
