import type { IncomingMessage, ServerResponse } from "node:http";
import type { ConnectionOptions } from "../client/types.js";

export { KlatchError } from "../client/types.js";

export interface KlatchCachesOptions extends ConnectionOptions {
  /**
   * Processes with the same name, in the same tenant, share values and invalidations. It need not be the name of the
   * sessions' application, so two services can share their caches and not their users.
   */
  application: string;
  /**
   * A KlatchStore whose connections to use, in place of the other options. With this package's MemoryStore, as in
   * tests, every read runs its load, and invalidations succeed.
   */
  store?: { health(): unknown };
  /**
   * Makes a `get` without a load function miss within a second if klatch is down, and a `set` after a miss succeed
   * without storing anything. Leave it off if the cache has counters, locks or revoked tokens. Default: false.
   */
  ignoreErrors?: boolean;
}

/** A key or a tag. Only its text counts: `7` and `"7"` are the same, but `"07"` is another. */
export type Key = string | number | bigint;

/** What a value of type T becomes in a cache. A Date, for example, becomes a string. */
export type Json<T> = unknown extends T
  ? T
  : T extends NodeJS.TypedArray
    ? T
    : T extends { toJSON(): infer Converted }
      ? Converted
      : T extends ReadonlyMap<infer K, infer V>
        ? Map<Json<K>, Json<V>>
        : T extends ReadonlySet<infer E>
          ? Set<Json<E>>
          : T extends readonly unknown[]
            ? { [I in keyof T]: Json<T[I]> }
            : T extends object
              ? { [P in keyof T as T[P] extends Function ? never : P]: Json<T[P]> }
              : T;

/** `null` and `undefined` are no tag. */
export type Tag = Key | null | undefined;

export interface CacheOptions<V, K extends Key = Key> {
  /** How long a value is kept, in seconds. By default, a load's result is kept for 600, and a set does not expire. */
  ttl?: number;
  /** Returns the tags of a value, for `invalidateTag`. It is also called for `null` and `undefined`. */
  tags?: (value: V, key: K) => readonly Tag[] | null | undefined;
  /** Limits the cache's memory in this process. The least recently used values are evicted. Default: 64 MiB. */
  maxBytes?: number;
}

/** The caches of one application. Create one instance per process. */
export class KlatchCaches {
  constructor(options: KlatchCachesOptions);
  /**
   * Lets each request ask klatch once what has been invalidated, and not at each read. That check lasts for 0.1 s, or
   * longer if it was slow. While other requests are reading, the middleware waits for the check, for at most 0.1 s.
   *
   * With the option `store`, mount it after the session's middleware. The read of the session then carries the check,
   * so a page's hits need no call.
   */
  middleware(): (req: IncomingMessage, res: ServerResponse, next: () => void) => void;
  /**
   * Runs `fn` like a request, and returns its result. Its reads share one check, and see every invalidation that has
   * resolved before the job began. Use it for each message of a queue, and for the requests of a framework that takes
   * no such middleware, such as Hono.
   *
   * It resolves once the nodes have the values that `fn` has loaded, so a script may exit next. It waits at most a
   * second for that.
   */
  job<T>(fn: () => T | PromiseLike<T>): Promise<T>;
  /** Adds a cache. Its name has at most 128 bytes, and must be unique within this instance. */
  create<V = unknown, K extends Key = Key>(name: string, options?: CacheOptions<V, K>): Cache<V, K>;
  /**
   * Adds a cache, as a storage adapter for Keyv, cache-manager or NestJS's CacheModule. A value without a TTL does not
   * expire. Use the middleware too, so that a `set` after a miss cannot undo a concurrent `delete`. Each of
   * Keyv's namespaces needs an adapter of its own.
   */
  createKeyvStore(name: string, options?: Pick<CacheOptions<unknown>, "maxBytes">): KeyvStore;
  /**
   * Stops retrying failed invalidations, and closes the connections unless they are a store's. A process can exit
   * without this.
   */
  close(): void;
}

/**
 * A read-through cache. A request that begins after an invalidation or a write has resolved never gets the old value, on
 * any server.
 *
 * Values are stored as JSON, and each caller gets its own copy, even the one that has loaded it. So a Date comes back
 * as a string, and an instance of a class as a plain object. A Map, a Set, a Buffer, a typed array, NaN and Infinity
 * come back as they were. A value that would lose its contents is refused with a TypeError, such as one with a RegExp,
 * an Error, a Promise, a BigInt or a fetch Response. `null` and `undefined` are cached like other values.
 */
export interface Cache<V, K extends Key = Key> {
  /**
   * Returns the value of a key. If no process has it, one of them calls its `load`, and the others wait for the result.
   * Rejects only if the load fails or its result is refused, which is not cached. If klatch is down, it calls `load`.
   */
  get(key: K, load: (key: K) => V | PromiseLike<V>): Promise<Json<V>>;
  /** Returns the value of a key, or `undefined` if it has none. If klatch is down, it rejects after the `timeout`. */
  get(key: K): Promise<Json<V> | undefined>;
  /**
   * Like `get`, for many keys. `load` gets those that are missing, and may be called more than once. The result has all
   * keys; one that `load` has left out is cached as `undefined`.
   */
  getMany(
    keys: readonly K[],
    load: (keys: K[]) => Map<K, V> | PromiseLike<Map<K, V>>,
  ): Promise<Map<K, Json<V> | undefined>>;
  /**
   * Replaces the value of a key, on all servers. `ttl` is in seconds, and defaults to the cache's. It fails like
   * `invalidate`. A value of over 8 MiB or with over 256 tags deletes the key, and rejects with a RangeError.
   *
   * After the same request's `get` has missed the key, the value may come from an old row. The key then stays empty if
   * somebody else has deleted or invalidated it meanwhile.
   */
  set(key: K, value: V, options?: { ttl?: number }): Promise<void>;
  /** Like `invalidate`, but reports whether the key had a value. Of concurrent callers, only one gets true. */
  delete(key: K): Promise<boolean>;
  /**
   * Drops the values of keys, on all servers. Call it after the change is committed.
   *
   * Rejects with a KlatchError if klatch or its store is down. This process then no longer serves the old values, and
   * retries in the background. Other servers may serve them until that succeeds.
   */
  invalidate(...keys: readonly (K | readonly K[])[]): Promise<void>;
  /** Like `invalidate`, for all values with one of the tags. */
  invalidateTag(...tags: readonly (Tag | readonly Tag[])[]): Promise<void>;
  /** Like `invalidate`, for all values of this cache. */
  invalidateAll(): Promise<void>;
}

/** A storage adapter for Keyv 5 and 6. Its iterator throws, because the nodes know only the hashes of keys. */
export interface KeyvStore {
  opts: object;
  namespace?: string | undefined;
  get(key: string): Promise<any>;
  getMany(keys: string[]): Promise<any[]>;
  has(key: string): Promise<boolean>;
  hasMany(keys: string[]): Promise<boolean[]>;
  set(key: string, value: any, ttl?: number): Promise<boolean>;
  setMany(entries: { key: string; value: any; ttl?: number }[]): Promise<any>;
  delete(key: string): Promise<boolean>;
  deleteMany(keys: string[]): Promise<any>;
  iterator(): never;
  clear(): Promise<void>;
  on(event: string, listener: (...args: any[]) => void): this;
}
