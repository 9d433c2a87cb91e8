// npm run lint compiles this file to check the declarations.
import { KlatchError, KlatchStore, MemoryStore } from "connect-klatch";
import { KlatchCaches, KlatchError as CacheError } from "connect-klatch/cache";
import express from "express";
import session from "express-session";

declare module "express-session" {
  interface SessionData {
    userId: number;
  }
}

const store = new KlatchStore({
  application: "test",
  lockPaths: ["/cart"],
  user: (session) => session.userId,
  onError: (error, req) => console.error(req.path, error instanceof KlatchError && error.code),
});

express()
  .use(store.middleware({ secret: "secret", cookie: { maxAge: 60_000 } }))
  .post("/password", async (req, res) => {
    await store.logoutOthers(req);
    const user: number = await store.withLock(req, async () => req.session.userId!);
    res.json(await store.sessionsOf(user, req));
  });

session({ store, secret: "secret" });
new MemoryStore().middleware({ secret: "secret" });
await store.importFrom(new MemoryStore());
await store.importFrom(new MemoryStore(), [{ id: "id", expires: new Date() }]);

// @ts-expect-error: the secret is required
store.middleware({});

const caches = new KlatchCaches({ application: "shop", store });
express().use(caches.middleware());
const prices = caches.create<{ cents: number } | null, number>("prices", { tags: (price) => (price ? ["sold"] : []) });
const price: { cents: number } | null = await prices.get(7, async (id) => ({ cents: id + 1 }));
const many = await prices.getMany([1, 2], (ids) => new Map(ids.map((id) => [id, null])));
console.log(price, many.get(1)?.cents);
await prices.invalidate([1, 2], 3).catch((error) => error instanceof CacheError && error.code);
// @ts-expect-error: the load must return the cache's type
await prices.get(7, () => "free");
await prices.set(7, null, { ttl: 60 });
console.log((await prices.get(7))?.cents, (await prices.delete(7)) === true);
const dated = await caches.create<{ at: Date }[]>("dates").get("k", () => [{ at: new Date() }]);
console.log(dated[0].at.toUpperCase());
const rich = caches.create<{ blocked: Set<number>; icon: Buffer; team?: string }>("rich", { tags: (v) => [v.team] });
console.log((await rich.get("k"))?.blocked.has(7), (await rich.get("k"))?.icon.toString("hex"));
