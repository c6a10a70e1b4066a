// Decides when the node is asked: once a second at the most, one question after the other, and never while nobody looks.

import { explain } from './commands.js';
import { Refusal } from './node.js';

const ROUND_MS = 1000;

/** Asks again and again. */
export class Rounds {
  #sources;
  #ended;
  #round = 0;
  #paused = false;
  #locked = false;
  #underWay = false;
  #isDue = false;
  #timer;

  /**
   * Each source is asked in every `every()`th round, and not at all while that is 0; `ask` gets and shows what it is about, and
   * `refused`, where there is one, is given the node's words when it does not tell, else null. After each round `ended` is given the error that has cut it short, or null.
   * An `essential` source cuts the round short unless the user merely lacks permission.
   */
  constructor(sources, ended) {
    this.#sources = sources.map((source) => ({ ...source, denied: false }));
    this.#ended = ended;
    document.addEventListener('visibilitychange', () => this.#plan(0));
  }

  /** Asks for everything at once, also for what was denied: somebody else may look now. */
  restart() {
    this.#locked = false;
    for (const source of this.#sources) source.denied = false;
    this.refresh();
  }

  /** Runs a full round now, even while paused. Denied sources stay denied. */
  refresh() {
    this.#round = 0;
    this.#isDue = true;
    this.#plan(0);
  }

  /** Asks for nothing until told otherwise. */
  pause(paused) {
    this.#paused = paused;
    this.#plan(0);
  }

  #plan(wait) {
    clearTimeout(this.#timer);
    if ((this.#isDue || !this.#paused) && !this.#locked && !this.#underWay && !document.hidden) {
      this.#timer = setTimeout(() => this.#run(), this.#isDue ? 0 : wait);
    }
  }

  async #run() {
    const began = performance.now();
    const round = this.#round++;
    this.#underWay = true;
    this.#isDue = false;
    let failure = null;
    for (const source of this.#sources) {
      const every = source.every();
      if (source.denied || every === 0 || round % every !== 0) continue;
      try {
        await source.ask();
        source.refused?.(null);
      } catch (error) {
        // Who has no password, or an old one, would be refused each time.
        this.#locked = error.status === 401;
        if (this.#locked || !(error instanceof Refusal) || !source.refused || (source.essential && error.status !== 403)) {
          failure = error;
          break;
        }
        // It would be denied, and noted as such, each time.
        source.denied = error.status === 403;
        source.refused(explain(error));
      }
    }
    this.#underWay = false;
    // A source that is not due in the next round must not make the node look available again.
    if (failure !== null) this.#round = 0;
    this.#ended(failure);
    this.#plan(Math.max(0, began + ROUND_MS - performance.now()));
  }
}
