"use strict";

const { hash } = require("node:crypto");
const { checkOption } = require("../client/errors.js");

const MAX_NAME_BYTES = 256;

function passportUser({ passport }) {
  return passport?.user?.id ?? passport?.user?._id ?? passport?.user;
}

/**
 * Returns a function that finds the user's name in a session's attributes. `select` is the store's option `user`. If
 * `select` throws, or returns a user that is neither a number nor a string, the function warns, and the session is
 * saved without a user. In the second case, it also calls `onNameless`.
 */
function userFinder(select = passportUser, warn, onNameless) {
  checkOption(typeof select === "function", "user must be a function");
  const consequence = "so such sessions cannot be listed or logged out by user";
  return (attributes) => {
    try {
      const user = select(attributes);
      if (isName(user)) return userName(user);
      if (!user) return undefined;
      onNameless();
      warn(`a user is neither a number nor a string, ${consequence}; the option user can select one`);
    } catch (error) {
      warn(`the option user has thrown a ${error?.name}, ${consequence}`);
    }
    return undefined;
  };
}

/**
 * Returns a user's name, or its hash if the API would refuse the name. With the hash, such a user's sessions can still
 * be listed and logged out.
 */
function userName(user) {
  checkOption(isName(user), "a user must be a number, or a string that is not empty");
  const name = String(user);
  const fits = name.isWellFormed() && Buffer.byteLength(name) <= MAX_NAME_BYTES && ![".", "..", "/"].includes(name);
  return fits ? name : `sha256:${hash("sha256", name)}`;
}

function isName(user) {
  return typeof user === "string" ? user !== "" : Number.isFinite(user);
}

module.exports = { userFinder, userName };
