import { createHmac } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { hostname } from "node:os";
import { promisify } from "node:util";
import { KlatchStore } from "connect-klatch";
import { KlatchCaches } from "connect-klatch/cache";
import express from "express";
import { loadPrice, nameOf, productIds } from "./catalog.js";

const { HOST = "127.0.0.1", PORT = 3000, KLATCH_TOKEN_FILE, SHOP_SECRET, SHOP_SERVER } = process.env;

// All servers must sign cookies with the same secret. Without one of its own, the shop derives it from its token.
if (!SHOP_SECRET && !KLATCH_TOKEN_FILE) throw new Error("Set SHOP_SECRET to a long random string.");
const secret =
  SHOP_SECRET || createHmac("sha256", readFileSync(KLATCH_TOKEN_FILE, "utf8").trim()).update("shop").digest("hex");

// KLATCH_NODES, KLATCH_TOKEN_FILE and KLATCH_CA in the environment name the cluster.
const store = new KlatchStore({
  application: "shop", // only servers with this name share the sessions and users
  user: (session) => session.user, // for the list of devices and "log out everywhere"
});

const caches = new KlatchCaches({ application: "shop", store });
const prices = caches.create("prices"); // set-price.js invalidates them

const app = express();
app.set("trust proxy", "loopback, uniquelocal"); // so that cookies are Secure if the browser uses HTTPS
app.locals.server = SHOP_SERVER || hostname();
app.locals.euros = (amount) => (Number.isNaN(amount) ? "unavailable" : `€${amount}`);

app.use((req, res, next) => {
  res.set({ "X-Served-By": app.locals.server, "X-Frame-Options": "DENY" });
  // Refuses forms from other sites (CSRF). Browsers send Origin with every POST.
  const { origin, host } = req.headers;
  if (req.method === "POST" && origin && !origin.endsWith(`://${host}`)) return res.sendStatus(403);
  next();
});

// These come before the sessions, so they make no call to klatch, and work during an outage.
app.get("/readyz", (req, res) => res.sendStatus(existsSync("/tmp/draining") ? 503 : 200)); // see ../drain.sh
app.use(express.static("public", { maxAge: "10m" }));

app.use(express.urlencoded());
app.use(
  store.middleware({ secret, resave: false, saveUninitialized: false, cookie: { sameSite: "lax", secure: "auto" } }),
);
app.use(caches.middleware()); // after the sessions, whose read also tells a page which prices have changed

function withoutDevices(error) {
  console.warn(`Showing the page without devices: ${error.message}`);
  return [];
}

function withoutPrice(error) {
  console.warn(`Showing a product without its price: ${error.message}`);
  return NaN; // so is any total that includes it
}

async function productOf(id) {
  return { id, name: nameOf(id), price: await prices.get(id, loadPrice).catch(withoutPrice) };
}

app.get("/", async (req, res) => {
  const products = await Promise.all(productIds.map(productOf));
  const { user, cart = {} } = req.session;
  const lines = products.filter(({ id }) => cart[id]).map((product) => ({ ...product, quantity: cart[product.id] }));
  res.set("Cache-Control", "no-store").render("shop.ejs", {
    products,
    lines,
    count: lines.reduce((sum, line) => sum + line.quantity, 0),
    total: lines.reduce((sum, line) => sum + line.quantity * line.price, 0),
    user,
    devices: user ? await store.sessionsOf(user, req).catch(withoutDevices) : [],
  });
});

// A session's POST requests take turns, so two tabs cannot lose an item.
const changeCart = (change) => (req, res) => {
  const item = req.body?.item;
  if (!productIds.includes(item)) return res.status(400).send("There is no such product.");
  req.session.cart ??= {};
  req.session.cart[item] = Math.max(0, (req.session.cart[item] ?? 0) + change);
  res.redirect("/");
};
app.post("/cart/add", changeCart(1));
app.post("/cart/remove", changeCart(-1));

// Logs in anyone with any name. A real shop must check a password here.
app.post("/login", (req, res) => {
  const user = String(req.body?.user ?? "").trim();
  if (!user || user.length > 64) return res.status(400).send("A name has 1 to 64 characters.");
  // The middleware gives the session a new ID, or whoever knows the earlier cookie would be logged in too. Unlike
  // regenerate, that keeps the cart after a double click.
  req.session.user = user;
  res.redirect("/");
});

app.post("/logout", async (req, res) => {
  await promisify(req.session.destroy).call(req.session);
  res.redirect("/");
});

app.post("/logout-everywhere", async (req, res) => {
  if (req.session.user) await store.logoutEverywhere(req.session.user, req);
  res.redirect("/");
});

app.use((error, req, res, next) => {
  if (error.status !== 503 || res.headersSent) return next(error);
  res.status(503).set("Retry-After", "1").render("unavailable.ejs");
});

const server = app.listen(PORT, HOST).on("listening", () => console.log(`Listening on http://${HOST}:${PORT}`));
server.keepAliveTimeout = 75_000; // the load balancer must close idle connections first, or a request could be lost
process.on("SIGTERM", () => {
  server.close();
  setTimeout(() => process.exit(), 5000).unref(); // the time for the requests in flight
});
