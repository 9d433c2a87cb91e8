/** How to reach the cluster. */
export interface ConnectionOptions {
  /** The cluster's URLs, as an array or separated by commas. Default: `KLATCH_NODES`, or `http://127.0.0.1:7070`. */
  nodes?: string | readonly string[];
  /** An API token with the scope `write`. Default: `KLATCH_TOKEN`, or the content of `KLATCH_TOKEN_FILE`. */
  token?: string;
  /** The path of a PEM file with the certificates to trust. Default: `KLATCH_CA`, or those of Node.js. */
  ca?: string;
  /** How many milliseconds to keep trying the nodes. Default: 10,000. */
  timeout?: number;
  /** Whether to use the members that `nodes` does not name. Default: `KLATCH_DISCOVERY`, or true. */
  discovery?: boolean;
  /** Receives a line at startup, and whenever a node fails or returns. Default: standard error. */
  logger?: { info(message: string): void; warn(message: string): void };
}

/**
 * A failed operation on a session or a cache. It follows the conventions of the package http-errors. Its `message`
 * names no node, address or attribute. Those details are in `cause` and `stack`, which are for your log.
 */
export class KlatchError extends Error {
  /** The status for the visitor: 503 for an outage or a busy lock, 409 for another lost race, and otherwise 500. */
  readonly status: number;
  /** The same as `status`. */
  readonly statusCode: number;
  /** Always false, because the message means nothing to a visitor. */
  readonly expose: boolean;
  /** The headers for the response: `Retry-After` with 503. */
  readonly headers: Record<string, string>;
  /** `unavailable`, `different-clusters`, or the name of the API's error, such as `conflict` or `session-gone`. */
  readonly code: string;
}
