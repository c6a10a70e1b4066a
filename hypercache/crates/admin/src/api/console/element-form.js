// The form controls for one element of a collection.

import { unescaped } from './binary.js';
import { button, field, input, select } from './dialogs.js';
import { make } from './elements.js';
import { ValueField } from './value-field.js';

/** @typedef {import('./binary.js').Data} Data */
/** @typedef {import('./collections.js').Input} Input */

export const NAME_HINT = 'Write \\xNN for a byte that is not text.';

/**
 * @param {Input} description
 * @param {Data | number} [initial]
 * @returns {{element: HTMLElement, value: Data}}
 */
export function control({ label, kind }, initial) {
  if (kind === 'value') return new ValueField(label, initial);
  const box = kind === 'end' ? select([['R', 'Tail'], ['L', 'Head']]) : input(String(initial ?? (kind === 'score' ? 0 : '')));
  return {
    element: field(label, box, kind === 'name' ? NAME_HINT : undefined),
    get value() {
      return kind === 'name' ? unescaped(box.value) : box.value.trim();
    },
  };
}

/**
 * @param {string} type
 * @param {Input[]} inputs
 * @returns {{element: HTMLElement, values: () => Data[]}} The controls for a new element. A stream entry can have several fields.
 */
export function elementForm(type, inputs) {
  const controls = [];
  const list = make('div');
  const extend = () => {
    const added = inputs.map((description) => control(description));
    controls.push(...added);
    list.append(...added.map(({ element }) => element));
  };
  extend();
  return {
    element: make('div', {}, list, type === 'stream' ? button('Another field', extend) : ''),
    values: () => controls.map(({ value }) => value),
  };
}
