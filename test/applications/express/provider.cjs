// An OAuth provider that accepts each refresh token once, and revokes the grant if one is used again.
// See ../provider.go.
"use strict";

const { setTimeout: sleep } = require("node:timers/promises");

const issuer = new URL(`http://${process.env.ADDRESS}`);
const delays = { "/token": 100, "/me": 200 }; // in milliseconds

// Returns the refresh token that a user's consent would yield.
async function grantAccess(provider) {
  const scope = "openid offline_access";
  const grant = new provider.Grant({ accountId: "ann", clientId: "shop" });
  grant.addOIDCScope(scope);
  const grantId = await grant.save();
  const client = await provider.Client.find("shop");
  return new provider.RefreshToken({ accountId: "ann", client, grantId, scope }).save();
}

import(require.resolve("oidc-provider")).then(({ default: Provider }) => {
  const client = {
    client_id: "shop",
    client_secret: "secret",
    token_endpoint_auth_method: "client_secret_post",
    grant_types: ["authorization_code", "refresh_token"],
    redirect_uris: ["https://shop.test/callback"],
  };
  const provider = new Provider(issuer.origin, { clients: [client], rotateRefreshToken: true });
  let refreshes = 0;
  provider.use(async (ctx, next) => {
    if (ctx.path === "/readyz") {
      ctx.status = 200;
    } else if (ctx.path === "/grant") {
      ctx.body = await grantAccess(provider);
    } else if (ctx.path === "/refreshes") {
      ctx.body = String(refreshes);
    } else {
      if (ctx.path === "/token") refreshes++;
      await sleep(delays[ctx.path]);
      await next();
    }
  });
  provider.listen(issuer.port, issuer.hostname);
});
