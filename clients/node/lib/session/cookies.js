"use strict";

const { parseCookie } = require("cookie");
const { sign, unsign } = require("cookie-signature");
const { Cookie } = require("express-session");

const SIGNED = "s:"; // the prefix of a signed cookie in Express
const VERSION = /^(\d{1,18})\.(\d{1,15})$/;
const ORIGIN = /^\w+:\/\/[^/?#]*\/?/; // the scheme and host of a request for an absolute URL (RFC 9112, section 3.2.2)

/** A request's session cookie, in the format of express-session, and the version cookie that accompanies it. */
class Cookies {
  id; // the session ID, if its signature is valid
  hasVersion; // whether the request has a version cookie, even a malformed one
  version; // the session's version after the browser's last write
  issuedAt; // when the browser was sent its session cookie, as the version cookie records it; 0 if unknown
  #name;
  #secrets;

  /** `name` and `secret` are options of express-session. The default secret is that of cookie-parser. */
  constructor(req, { name, secret }) {
    this.#name = name;
    this.#secrets = Array.isArray(secret) ? secret : [secret || req.secret];

    const cookies = parseCookie(req.headers.cookie ?? "");
    // Some applications take the ID from another header, and put it into req.signedCookies or req.cookies.
    // express-session looks there too.
    this.id = this.#verify(unquote(cookies[name])) || req.signedCookies?.[name] || this.#verify(req.cookies?.[name]);
    const versionCookie = cookies[`${name}.v`];
    const [, version, issuedAt = 0] = versionCookie?.match(VERSION) ?? [];
    this.hasVersion = versionCookie !== undefined;
    this.version = version;
    this.issuedAt = Number(issuedAt);
  }

  // The next four methods each return a value for Set-Cookie, with the options of `cookie`, such as its path.

  setId(cookie, id) {
    return cookie.serialize(this.#name, SIGNED + sign(id, this.#secrets[0]));
  }

  setVersion(cookie, version, issuedAt) {
    return cookie.serialize(`${this.#name}.v`, `${version}.${issuedAt}`);
  }

  deleteId(cookie) {
    return deletion(cookie, this.#name);
  }

  deleteVersion(cookie) {
    return deletion(cookie, `${this.#name}.v`);
  }

  #verify(value) {
    if (typeof value !== "string" || !value.startsWith(SIGNED)) return undefined;
    for (const secret of this.#secrets) {
      const id = unsign(value.slice(SIGNED.length), secret);
      if (id) return id;
    }
    return undefined;
  }
}

/** A client may put a value in double quotes (RFC 6265, section 4.1.1). */
function unquote(value) {
  return value?.replace(/^"(.*)"$/, "$1");
}

function deletion(cookie, name) {
  return new Cookie({ ...cookie, expires: new Date(0) }).serialize(name, "");
}

/** Returns the values for Set-Cookie that delete the request's cookie with the session ID `id`, whatever its name. */
function deleteByValue(req, id, cookie) {
  const cookies = Object.entries(parseCookie(req.headers.cookie ?? ""));
  return cookies.filter(([, value]) => value.startsWith(`${SIGNED}${id}.`)).map(([name]) => deletion(cookie, name));
}

/** Returns the Cookie whose JSON is given. */
function restoreCookie({ expires, originalMaxAge, ...attributes }) {
  const cookie = new Cookie(attributes);
  cookie.expires = typeof expires === "string" ? new Date(expires) : expires;
  cookie.originalMaxAge = originalMaxAge; // last, because assigning expires changes it
  return cookie;
}

/** Reports whether a request is within the path of the option `cookie`. Other requests get no session. */
function isInCookiePath(req, cookie) {
  const attributes = typeof cookie === "function" ? cookie(req) : cookie;
  const target = req.originalUrl || req.url || "/";
  return target.replace(ORIGIN, "/").startsWith(attributes?.path || "/");
}

/** Reports whether the browser uses HTTPS. Without the option `proxy`, Express decides whether to trust a proxy. */
function isHttps(req, proxy) {
  if (req.socket?.encrypted) return true;
  if (typeof proxy !== "boolean") return req.secure === true;
  return proxy && /^\s*https\s*(,|$)/i.test(req.headers["x-forwarded-proto"] ?? "");
}

module.exports = { Cookies, deleteByValue, isHttps, isInCookiePath, restoreCookie };
