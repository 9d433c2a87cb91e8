// The routes that use OAuth tokens. See ../doc.go.
"use strict";

const { ISSUER } = process.env;

async function refresh(refreshToken) {
  const form = { grant_type: "refresh_token", refresh_token: refreshToken, client_id: "shop", client_secret: "secret" };
  const response = await fetch(`${ISSUER}/token`, { method: "POST", body: new URLSearchParams(form) });
  const tokens = await response.json();
  if (!response.ok) throw new Error(tokens.error);
  return { ...tokens, expiresAt: Date.now() + 1000 * tokens.expires_in };
}

const expiring = (tokens) => tokens.expiresAt < Date.now() + 60_000;

async function accessToken(req) {
  if (expiring(req.session.tokens)) {
    await req.sessionStore.withLock(req, async () => {
      const { tokens } = req.session; // another request may have refreshed them
      if (expiring(tokens)) req.session.tokens = await refresh(tokens.refresh_token);
    });
  }
  return req.session.tokens.access_token;
}

async function accessTokenWithoutBlock({ session }) {
  if (expiring(session.tokens)) session.tokens = await refresh(session.tokens.refresh_token);
  return session.tokens.access_token;
}

function expireTokens({ query, session }, res) {
  session.tokens = { refresh_token: query.refresh ?? session.tokens.refresh_token, expiresAt: Date.now() };
  res.end();
}

function stamp(req, res, next) {
  if (req.query.stamp) req.session.stamp = performance.timeOrigin + performance.now();
  next();
}

async function callApi(req, res) {
  const token = await (req.query.block ? accessToken(req) : accessTokenWithoutBlock(req));
  const response = await fetch(`${ISSUER}/me`, { headers: { Authorization: `Bearer ${token}` } });
  res.status(response.status).send(await response.text());
}

module.exports = { callApi, expireTokens, stamp };
