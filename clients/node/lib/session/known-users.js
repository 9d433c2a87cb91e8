"use strict";

const { checkOption } = require("../client/errors.js");
const { userFinder } = require("./users.js");

const NO_USERS =
  "this store cannot tell which user a session belongs to, so it can neither list nor end a user's sessions; " +
  "set the option user, such as (session) => session.userId, or in a job of a Passport application, " +
  "(session) => session.passport?.user";
const NO_NAMES =
  "the sessions' users are neither numbers nor strings, so this store can neither list nor end a user's sessions; " +
  "set the option user to a function that returns the user's ID";
const BYPASSED =
  "the middleware's option store names another store, so this one can neither list nor end a user's sessions; " +
  "remove that option";

/**
 * Finds the user of a session, and knows whether that works in this application.
 *
 * Suppose that an application keeps its login in `session.userId`, and has not set the option `user`. No session then
 * has a user in klatch, so `logoutEverywhere` would succeed and end nothing. It must fail instead. Without the option,
 * the store therefore needs to have seen that Passport handles the logins.
 */
class KnownUsers {
  #find;
  #hasOption;
  #sawPassport = false;
  #sawName = false;
  #sawNameless = false; // a session had a user without a name, such as a SAML profile

  /**
   * @param {((session: any) => unknown) | undefined} select the option `user`
   * @param {(text: string) => void} warn
   */
  constructor(select, warn) {
    this.#find = userFinder(/** @type {any} */ (select), warn, () => (this.#sawNameless = true));
    this.#hasOption = select !== undefined;
  }

  /**
   * Returns the name of a session's user, if it has one.
   *
   * @type {(attributes: object) => string | undefined}
   */
  userOf = (attributes) => {
    const name = this.#find(attributes);
    if (name) this.#sawName = true;
    return name;
  };

  /**
   * Looks for Passport in a request's session, before the routes get it.
   *
   * The first request of a new process may be a guest's password reset, and a guest's session has no trace of Passport.
   * But `passport.session()` looks for the attribute `passport`, so a hidden getter notices it. `req.login` would prove
   * nothing, because applications with their own login use Passport for OAuth or API tokens.
   *
   * @param {object} session without its Proxy
   */
  inspect(session) {
    if (this.#hasOption || this.#sawName) return;
    if (Object.hasOwn(session, "passport")) {
      this.#sawPassport = true;
      this.userOf(session);
    } else if (!this.#sawPassport) {
      Object.defineProperty(session, "passport", this.#absentPassport);
    }
  }

  /**
   * Throws unless the store can tell which user a session belongs to.
   *
   * @param {boolean} [bypassed] whether the store's middleware keeps the sessions in another store
   */
  check(bypassed) {
    if (this.#sawName) return;
    checkOption(!bypassed, BYPASSED);
    checkOption(!this.#sawNameless, NO_NAMES);
    checkOption(this.#hasOption || this.#sawPassport, NO_USERS);
  }

  /** @type {PropertyDescriptor} */
  #absentPassport = {
    configurable: true,
    get: () => void (this.#sawPassport = true),
    set(value) {
      Object.defineProperty(this, "passport", { value, configurable: true, enumerable: true, writable: true });
    },
  };
}

module.exports = { KnownUsers };
