// When memory or a disk will be full, at the present rate of growth.

import { byId, showRows } from './elements.js';
import { nodeTime } from './node.js';
import { NOTHING, bytes, dateTime, duration, text } from './words.js';

/**
 * @typedef {object} Forecast
 * @property {string} resource
 * @property {?string} node
 * @property {?string} store
 * @property {string} culprit
 * @property {number} bytes_per_second
 * @property {number} free_bytes
 * @property {number} full_at
 */

/** @param {Forecast[]} forecasts */
export function showForecasts(forecasts) {
  byId('forecasts').hidden = forecasts.length === 0;
  const soonestFirst = forecasts.toSorted((one, other) => one.full_at - other.full_at);
  showRows(byId('forecast-rows'), soonestFirst, ({ resource, node, store }) => JSON.stringify([resource, node, store]), (forecast) => [
    forecast.store ? `${forecast.resource} of store ${forecast.store}` : forecast.resource,
    forecast.node ?? NOTHING,
    text(forecast.culprit),
    `${bytes(forecast.bytes_per_second)}/s`,
    bytes(forecast.free_bytes),
    `in ${duration(Math.max(1, Math.round((forecast.full_at - nodeTime()) / 1000)))} (${dateTime(forecast.full_at)})`,
  ]);
}
