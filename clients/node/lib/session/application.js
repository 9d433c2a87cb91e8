"use strict";

const { checkOption } = require("../client/errors.js");

const MAX_NAME_BYTES = 256;

const NO_NAME =
  'set the option application to a name such as "shop", because applications with the same name share their ' +
  'sessions and users; "default" keeps the sessions of an installation that had no name';

/**
 * Checks the option `application`, and returns it as the value of the header Klatch-Application.
 *
 * @param {unknown} name
 */
function encodeApplication(name) {
  checkOption(name !== undefined, NO_NAME);
  const isText = typeof name === "string" && name !== "" && !/\p{Surrogate}/u.test(name);
  checkOption(isText && Buffer.byteLength(name) <= MAX_NAME_BYTES, "application must be a string of 1 to 256 bytes");
  return encodeURIComponent(String(name));
}

/**
 * Returns a view of the client whose calls name the application, so that they reach only its sessions and users.
 *
 * @param {InstanceType<typeof import("../client/client.js").Client>} client
 * @param {string} application the result of encodeApplication
 */
function forApplication(client, application) {
  return {
    logger: client.logger,
    get carrier() {
      return client.carrier;
    },
    /** @type {(method: string, path: string, options?: { headers?: object }) => Promise<any>} */
    call(method, path, options) {
      const headers = { ...options?.headers, "Klatch-Application": application };
      return client.call(method, path, { ...options, headers });
    },
  };
}

module.exports = { encodeApplication, forApplication };
