"use strict";

const { KlatchError } = require("./errors.js");

const MEMORY_MS = 10_000; // how long a cluster is remembered after a probe has last named it

/**
 * What the probes have shown of one cluster. `firstEnded` and `lastBegan` are steps of ClusterIdentity's counter.
 *
 * @typedef {object} Sighting
 * @property {string} address the last address that has named the cluster
 * @property {number} time when it did so
 * @property {number} firstEnded when the first probe that named the cluster ended
 * @property {number} lastBegan when the latest probe that named the cluster began
 */

/**
 * Notices that the configured nodes belong to different clusters. Each cluster then has some of the sessions, and a
 * revocation would report success although it has reached only one of them.
 *
 * One change of cluster is harmless, because a restore gives the cluster a new ID. After such a change, no new probe
 * names the old cluster. So two clusters count only if each is named by a probe that began after the other was seen.
 */
class ClusterIdentity {
  /** @type {string | undefined} */
  mismatch; // describes the fault, while the nodes keep naming different clusters
  #step = 0; // orders the beginnings and ends of probes
  #doubtStep = 0; // when a probe last named a new cluster beside a known one
  /** @type {Map<string, Sighting>} */
  #sightings = new Map();
  /** @type {WeakMap<object, number>} */
  #probed = new WeakMap(); // for each address, when its last finished probe began
  #logger;

  /** @param {{ warn(message: string): void }} logger */
  constructor(logger) {
    this.#logger = logger;
  }

  /**
   * Records that a probe of a configured address begins. Call the returned function when it has ended, with the
   * cluster's ID if the node is ready.
   *
   * @param {object} address
   * @returns {(cluster: string | undefined) => void}
   */
  beginProbe(address) {
    const began = ++this.#step;
    return (cluster) => {
      this.#probed.set(address, began);
      this.#forgetOldSightings();
      if (cluster) this.#addSighting(cluster, String(address), began);
      this.#judge();
    };
  }

  /**
   * Reports whether a second cluster has appeared since the address's last probe began.
   *
   * @param {object} address
   */
  isInDoubt(address) {
    return (this.#probed.get(address) ?? 0) < this.#doubtStep;
  }

  /** Throws while the nodes keep naming different clusters. */
  check() {
    if (!this.mismatch) return;
    throw new KlatchError(503, "different-clusters", "the nodes are in different clusters", { details: this.mismatch });
  }

  #forgetOldSightings() {
    for (const [cluster, { time }] of this.#sightings) {
      if (performance.now() - time >= MEMORY_MS) this.#sightings.delete(cluster);
    }
  }

  /**
   * @param {string} cluster
   * @param {string} address
   * @param {number} began
   */
  #addSighting(cluster, address, began) {
    const ended = ++this.#step;
    const known = this.#sightings.get(cluster);
    if (!known && this.#sightings.size > 0) this.#doubtStep = ended;
    this.#sightings.set(cluster, {
      address,
      time: performance.now(),
      firstEnded: known?.firstEnded ?? ended,
      lastBegan: Math.max(known?.lastBegan ?? 0, began),
    });
  }

  #judge() {
    const pair = this.#findRivals();
    if (!pair) {
      if (this.mismatch) this.#logger.warn("klatch: the nodes are in one cluster again");
      this.mismatch = undefined;
    } else if (!this.mismatch) {
      this.mismatch = `${pair.join(" and ")} are in different clusters; list the nodes of one store only`;
      this.#logger.warn(`klatch: all calls fail, because ${this.mismatch}`);
    }
  }

  /** Returns two addresses whose clusters exist side by side, if there are any. */
  #findRivals() {
    const sightings = [...this.#sightings.values()];
    for (const one of sightings) {
      const rival = sightings.find(
        (other) => other !== one && one.lastBegan > other.firstEnded && other.lastBegan > one.firstEnded,
      );
      if (rival) return [one.address, rival.address];
    }
    return undefined;
  }
}

module.exports = { ClusterIdentity };
