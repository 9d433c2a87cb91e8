"use strict";

const { isPromise } = require("node:util").types;

/**
 * Returns a function that calls one of the application's callbacks, and passes to `report` what that throws, or what
 * it rejects with if it is async. Express catches neither, so either would end the process.
 */
function guard(callback, report) {
  // Express would take a falsy error for a success, and run the next route.
  const onException = (exception) => report(exception || new Error(`a callback has thrown ${exception}`));
  return (...args) => {
    try {
      const result = callback(...args);
      if (isPromise(result)) result.catch(onException);
    } catch (exception) {
      onException(exception);
    }
  };
}

module.exports = { guard };
