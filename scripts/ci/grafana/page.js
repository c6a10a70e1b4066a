'use strict';
// Functions that run in the browser, and read what a dashboard shows.

/**
 * @typedef {object} Shown
 * @property {string} title
 * @property {string} text the panel's content
 * @property {boolean} failed
 * @property {boolean} isBare whether it is a table without rows
 * @property {string[]} cut the texts that do not fit
 * @property {number} bottom in pixels from the top of the window
 */

/** @returns {Shown[]} */
function readPanels() {
  /** @param {Element} it */
  const overflows = (it) => it.scrollWidth > it.clientWidth + 1;
  /** @param {Element} it @param {Element} box */
  const leaves = (it, box) => {
    const [inner, outer] = [it, box].map((one) => one.getBoundingClientRect());
    return inner.left < outer.left - 1 || inner.right > outer.right + 1 || inner.bottom > outer.bottom + 1;
  };
  return [...document.querySelectorAll('section[data-testid^="data-testid Panel header"]')].map((panel) => {
    /** @param {string} selector */
    const all = (selector) => [...panel.querySelectorAll(selector)];
    const [content] = all('[data-testid="data-testid panel content"]');
    const isPlain = all('canvas, [role=grid], svg').every((it) => !content.contains(it));
    const texts = isPlain ? [...content.querySelectorAll('div, span')].filter((it) => it.children.length === 0) : [];
    const cut = [
      ...all('h2, [role=gridcell], [role=columnheader], [role=columnheader] *, [role=grid]').filter(overflows),
      ...[...texts, ...all('[data-testid^="data-testid VizLegend series"]')].filter((it) => leaves(it, content)),
    ];
    return {
      title: all('h2')[0].textContent,
      text: /** @type {HTMLElement} */ (content).innerText.trim(),
      failed: all('[data-testid="data-testid Panel status error"]').length > 0,
      isBare: all('[role=grid]').length > 0 && all('[role=gridcell]').length === 0,
      cut: cut.map((it) => it.textContent.slice(0, 60)),
      bottom: panel.getBoundingClientRect().bottom,
    };
  });
}

/** @returns {number} the height of the dashboard's controls */
function controlsHeight() {
  const controls = document.querySelector('[data-testid="data-testid dashboard controls"]');
  return controls ? controls.getBoundingClientRect().height : Infinity;
}

module.exports = { controlsHeight, readPanels };
