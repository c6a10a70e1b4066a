// Modal forms and confirmations.

import { explain } from './commands.js';
import { make, say } from './elements.js';

let nextId = 0;

/**
 * @param {string} label
 * @param {() => void} click
 * @param {Object<string, string>} [attributes]
 * @returns {HTMLButtonElement}
 */
export function button(label, click, attributes = {}) {
  return make('button', { type: 'button', click, ...attributes }, label);
}

/**
 * @param {string} label
 * @param {HTMLElement} control
 * @param {string} [hint]
 * @returns {HTMLElement}
 */
export function field(label, control, hint) {
  control.id ||= `field-${nextId++}`;
  return make('div', { class: 'field' }, make('label', { for: control.id }, label), control, hint ? make('small', {}, hint) : '');
}

/**
 * @param {string} [value]
 * @param {Object<string, string>} [attributes]
 * @returns {HTMLInputElement}
 */
export function input(value = '', attributes = {}) {
  return make('input', { value, class: 'mono', autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', ...attributes });
}

/**
 * @param {[string, string][]} options Values and labels.
 * @param {Object<string, string | Function>} [attributes]
 * @returns {HTMLSelectElement}
 */
export function select(options, attributes = {}) {
  return make('select', attributes, ...options.map(([value, label]) => make('option', { value }, label)));
}

/**
 * Opens a modal dialog, which is removed when it closes. It closes when the user goes back or forward.
 * @param {string} title
 * @param {(Node | string)[]} content
 * @param {() => void} submit
 * @returns {HTMLDialogElement}
 */
export function openDialog(title, content, submit) {
  const onSubmit = (event) => {
    event.preventDefault();
    submit();
  };
  const dialog = make('dialog', { 'aria-label': title }, make('form', { submit: onSubmit }, make('h2', {}, title), ...content));
  const close = () => dialog.close();
  window.addEventListener('hashchange', close);
  dialog.addEventListener('close', () => {
    window.removeEventListener('hashchange', close);
    dialog.remove();
  });
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/**
 * Shows a form. If `submit` fails, the form stays open with its input and shows the error.
 * @param {object} form
 * @param {string} form.title
 * @param {(Node | string)[]} form.content
 * @param {string} form.action The label of the submit button.
 * @param {boolean} [form.destructive] Cancel has the focus, so that Enter alone destroys nothing.
 * @param {() => Promise<unknown>} [form.submit]
 * @returns {Promise<boolean>} Whether it was submitted successfully.
 */
export function showForm({ title, content, action, destructive = false, submit }) {
  const problem = make('p', { class: 'problem', role: 'alert' });
  const confirm = make('button', { type: 'submit', class: destructive ? 'danger' : 'primary' }, action);
  const cancel = button('Cancel', () => dialog.close());
  let pending = Promise.resolve(false);
  const attempt = async () => {
    confirm.disabled = true;
    try {
      await submit?.();
      dialog.close();
      return true;
    } catch (error) {
      say(problem, explain(error));
      confirm.disabled = false;
      return false;
    }
  };
  const dialog = openDialog(title, [...content, problem, make('p', { class: 'actions' }, cancel, confirm)], () => { pending = attempt(); });
  if (destructive) cancel.focus();
  return new Promise((resolve) => { dialog.addEventListener('close', () => resolve(pending)); });
}
