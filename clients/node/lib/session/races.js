"use strict";

const { KlatchError } = require("../client/errors.js");

const LOST_RACE = new Set(["conflict", "session-gone", "session-replaced", "session-logged-out", "session-locked"]);

/** Returns the error for `onError` if the node has dropped a save after the response's headers were sent. */
function droppedError() {
  return new KlatchError(409, "conflict", "the changes were dropped, because another request has changed the session");
}

/** Reports whether a save was refused because of another request's changes. */
function isConflict(error) {
  return error?.code === "conflict";
}

/**
 * Reports whether a write has lost a race: a node has refused it because of another request's save, login, logout or
 * lock. Applications do not expect such errors, because stock stores have none.
 */
function isLostRace(error) {
  return LOST_RACE.has(error?.code) && error.problem !== undefined;
}

/** Reports whether a page's save has lost a race, and the node has decided that the page is served anyway. */
function isDropped(error) {
  return error?.problem?.outcome === "dropped";
}

module.exports = { droppedError, isConflict, isDropped, isLostRace };
