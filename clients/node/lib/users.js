"use strict";

const { checkOption } = require("./errors.js");

const MAX_NAME_BYTES = 256;

function passportUser({ passport }) {
  return passport?.user?.id ?? passport?.user?._id ?? passport?.user;
}

/** Returns a function that names a session's user. Users are optional, so it warns where it cannot name one. */
function userFinder(select = passportUser, warn) {
  checkOption(typeof select === "function", "user must be a function");
  const consequence = "so such sessions cannot be listed or logged out by user";
  return (attributes) => {
    try {
      const user = select(attributes);
      if (isName(user)) return String(user);
      if (user) warn(`a user is neither a number nor a short string, ${consequence}; the option user can select one`);
    } catch (error) {
      warn(`the option user has thrown a ${error?.name}, ${consequence}`);
    }
    return undefined;
  };
}

/** Returns the name of a user that the application has passed. */
function userName(user) {
  checkOption(isName(user), `a user must be a number, or a string of 1 to ${MAX_NAME_BYTES} bytes`);
  return String(user);
}

function isName(user) {
  if (typeof user !== "string") return Number.isFinite(user);
  return !/^\.{0,2}$/.test(user) && Buffer.byteLength(user) <= MAX_NAME_BYTES; // it must fit in a URL's path
}

module.exports = { userFinder, userName };
