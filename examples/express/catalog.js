// Stands for the shop's database. So that the demo needs none, each changed price is a klatch document.
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { text } from "node:stream/consumers";

/** The products, with their initial prices. */
const products = new Map([
  ["espresso", { name: "Espresso", price: 2 }],
  ["filter", { name: "Filter coffee", price: 3 }],
  ["tea", { name: "Green tea", price: 3 }],
  ["cocoa", { name: "Hot cocoa", price: 4 }],
  ["croissant", { name: "Croissant", price: 2 }],
  ["cake", { name: "Cheesecake", price: 5 }],
]);

export const productIds = [...products.keys()];

export const nameOf = (id) => products.get(id).name;

export async function loadPrice(id) {
  // Without "latest", a node could return the price from just before a change, and the cache would keep that.
  const body = await call("GET", `/v1/documents/shop-price-${id}?consistency=latest`);
  return body === undefined ? products.get(id).price : Number(body);
}

export async function savePrice(id, price) {
  await call("PUT", `/v1/documents/shop-price-${id}`, String(price));
}

const { KLATCH_NODES = "http://127.0.0.1:7070", KLATCH_TOKEN, KLATCH_TOKEN_FILE, KLATCH_CA } = process.env;
const token = KLATCH_TOKEN || (KLATCH_TOKEN_FILE && readFileSync(KLATCH_TOKEN_FILE, "utf8").trim());
const headers = { "Klatch-Client": "shop", ...(token && { Authorization: `Bearer ${token}` }) };
const ca = KLATCH_CA ? readFileSync(KLATCH_CA) : undefined;

/** Tries each node in turn. Returns the body of the response, or undefined if there is no such document. */
async function call(method, path, body) {
  let failure;
  for (const node of KLATCH_NODES.split(",")) {
    try {
      const url = new URL(path, node);
      const { request } = url.protocol === "https:" ? https : http; // fetch has no option for a CA
      const options = { method, headers, ca, agent: false, signal: AbortSignal.timeout(3000) };
      const response = await new Promise((resolve, reject) => {
        request(url, options, resolve).on("error", reject).end(body);
      });
      const content = await text(response);
      if (response.statusCode < 300) return content;
      if (response.statusCode === 404 && method === "GET") return undefined;
      failure = new Error(`${method} ${url}: status ${response.statusCode}`);
    } catch (error) {
      failure = error;
    }
  }
  throw failure;
}
