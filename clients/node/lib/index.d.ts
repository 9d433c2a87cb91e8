import type { IncomingMessage } from "node:http";
import type { Request, RequestHandler } from "express";
import { MemoryStore as ExpressMemoryStore, Store, type SessionData, type SessionOptions } from "express-session";
import type { ConnectionOptions } from "./client/types.js";

export { KlatchError } from "./client/types.js";

export interface KlatchStoreOptions extends ConnectionOptions {
  /**
   * The application's name, of at most 256 bytes. Processes share sessions and users only if they have the same name.
   * `"default"` also has the sessions that were stored without a name. It does not name the caches.
   */
  application: string;
  /**
   * Path prefixes below which a session's requests run one at a time, each with an optional method: `/checkout`, or
   * `POST /pay`. They are for side effects that must not repeat, and need the middleware.
   */
  lockPaths?: readonly string[];
  /** Path prefixes that are exempt from `lockPaths`, such as a logout or a long poll. They still have their session. */
  noLockPaths?: readonly string[];
  /** The idle timeout in seconds of sessions whose cookie has no expiry date. Default: 86,400. */
  ttl?: number;
  /**
   * Returns the logged-in user. Default: what Passport has serialized, or its `id` or `_id`. Without it, the methods
   * that list or end a user's sessions reject, unless this store has served a request with `passport.session()`.
   */
  user?: (session: Partial<SessionData>) => string | number | null | undefined;
  /**
   * Receives the errors that no error handler can get, such as a conflict after the headers, or the exception of a
   * callback in a socket. Its own exceptions go to `logger`. Default: `console.error`.
   */
  onError?: (error: Error, req: Request) => void;
}

export interface KlatchHealth {
  /** Whether some node is ready, and the nodes are in one cluster. */
  available: boolean;
  /** `address` is an IP address with a port. A `learned` one comes from discovery. */
  nodes: {
    name: string;
    address: string;
    state: "ready" | "unknown" | "not-ready" | "unreachable";
    learned: boolean;
    /** Why the address is not ready, or empty. */
    cause: string;
  }[];
  /** The operations of the API since the store was created. */
  calls: number;
  /** The attempts that followed a failed one. */
  retries: number;
  /** The calls that failed, not counting conflicts and missing or locked sessions. */
  failures: number;
}

export interface UserSession {
  /** The public ID, which cannot be used to log in. */
  id: string;
  /** The time of the login, in RFC 3339 format. */
  loginTime: string;
  lastAccess: string;
  /** Whether this is the session of the request that was passed to `sessionsOf`. */
  current: boolean;
}

export interface ImportResult {
  imported: number;
  /** The sessions that have expired, or that klatch already has. */
  skipped: number;
  /** One error for each session that could not be read or stored, for example because it is too large. */
  errors: Error[];
}

/**
 * An express-session store that keeps sessions in klatch.
 *
 * What a callback throws goes to the request's error handlers. If `req.session.save` loses a race outside a lock, it
 * calls back without an error, and the failure decides the response. Under a lock, in a socket, and after the response,
 * it calls back with the error.
 */
export class KlatchStore extends Store {
  constructor(options: KlatchStoreOptions);
  /**
   * Takes the place of `session({ store, ...options })`, with the same options, classes and cookie. It adds merging and
   * locks, and gives the session a new ID at a login. `req.session` is a Proxy, which `structuredClone` rejects.
   */
  middleware(options: SessionOptions): RequestHandler;
  /**
   * Locks the session, brings `req.session` up to date, and calls `fn`. Then it saves and releases the lock, even if `fn`
   * has thrown. Resolves to the result of `fn`. Blocks can be nested, and concurrent ones take turns. Needs the middleware.
   *
   * Rejects with a KlatchError, without calling `fn`, if the session has ended or the lock is not available in time.
   */
  withLock<T>(req: IncomingMessage, fn: () => T | PromiseLike<T>): Promise<T>;
  /** Lists a user's sessions. */
  sessionsOf(user: string | number, req?: { session: object }): Promise<UserSession[]>;
  /** Ends the session with this public ID. Resolves to false if the user has no such session. */
  logoutSession(user: string | number, id: string): Promise<boolean>;
  /**
   * Ends all of a user's sessions. That user's requests in flight can no longer log in again, except for the calling
   * request, `req`, as after a password change. `also` names other applications in which to end the user's sessions.
   */
  logoutEverywhere(
    user: string | number,
    req?: { session: object },
    options?: { also?: readonly string[] },
  ): Promise<void>;
  /** Ends the other sessions of the request's user, and replaces `req.session` with a copy that has a new ID. */
  logoutOthers(req: Request): Promise<void>;
  /**
   * Copies the sessions of another store, and logs its progress. It overwrites nothing, and rejects in an outage.
   * `sessions` has each ID with the old store's own expiry. Without it, that store must have `ids` or `all`.
   */
  importFrom(source: Store, sessions?: readonly { id: string; expires: Date }[]): Promise<ImportResult>;
  /** Reports the nodes and counters, without making a call. Keep it out of liveness checks. */
  health(): KlatchHealth;
  /** Stops the probes and closes the connections. Calls in flight finish. A process can exit without this. */
  close(): void;

  /** Reads a session, without resetting its idle timeout. */
  get(id: string, callback: (error: Error | null, session?: SessionData | null) => void): void;
  /**
   * Replaces the session. If `session` came from `get`, this method does not bring back an attribute or a session that
   * another request has removed since that `get`.
   */
  set(id: string, session: SessionData, callback?: (error: Error | null) => void): void;
  /** Ends a session. `id` is a session ID, or a public ID from `sessionsOf`. */
  destroy(id: string, callback?: (error: Error | null) => void): void;
  /** Ends all sessions of this application. A session that begins or gets a new ID meanwhile may remain. */
  clear(callback?: (error: Error | null) => void): void;
  touch(id: string, session: SessionData, callback?: (error: Error | null) => void): void;
}

/** express-session's MemoryStore with the methods that KlatchStore adds, for tests. It neither merges nor locks. */
export class MemoryStore extends ExpressMemoryStore {
  /** Only `user` has an effect. */
  constructor(options?: Partial<KlatchStoreOptions>);
  middleware: KlatchStore["middleware"];
  withLock: KlatchStore["withLock"];
  sessionsOf: KlatchStore["sessionsOf"];
  logoutSession: KlatchStore["logoutSession"];
  logoutEverywhere: KlatchStore["logoutEverywhere"];
  logoutOthers: KlatchStore["logoutOthers"];
  health: KlatchStore["health"];
  close: KlatchStore["close"];
}
