// What the dialogs of all remedies share: the command line, the status, and the buttons that apply and undo.

import { explain } from './commands.js';
import { button, openDialog } from './dialogs.js';
import { make, say } from './elements.js';
import { notifyRoute } from './router.js';

export class RemedyDialog {
  /** The command line. */
  line = make('code');
  status = make('p', { role: 'status' });
  problem = make('p', { class: 'problem', role: 'alert' });
  /** @type {HTMLDialogElement} */
  element;
  #fields = make('fieldset');
  #apply;
  #undo;
  #isBusy = false;

  /**
   * @param {object} remedy
   * @param {string} remedy.title
   * @param {string} remedy.summary
   * @param {HTMLElement[]} remedy.fields They are disabled while the remedy is in force.
   * @param {HTMLElement} remedy.details
   * @param {() => Promise<void>} [remedy.dryRun] Enter starts it, and never applies the remedy.
   * @param {() => Promise<void>} remedy.apply
   * @param {() => Promise<void>} remedy.undo
   */
  constructor({ title, summary, fields, details, dryRun, apply, undo }) {
    // Apply and Undo replace each other, so the second click of a double click must do nothing.
    const change = (request, isApplied) => ({ detail: clicks }) => clicks < 2 && this.#attempt(async () => {
      await request();
      this.setApplied(isApplied);
      notifyRoute();
    });
    this.#apply = button('Apply', change(apply, true), { class: 'primary' });
    this.#undo = button('Undo', change(undo, false), { hidden: '' });
    this.#fields.append(...fields);
    const close = button('Close', () => this.element.close());
    const content = [
      make('p', {}, summary),
      make('p', { class: 'subject command' }, this.line, button('Copy', () => this.#copy(), { class: 'small' })),
      this.#fields,
      this.status,
      details,
      this.problem,
      make('p', { class: 'actions' }, close, dryRun ? make('button', { type: 'submit' }, 'Dry run') : '', this.#undo, this.#apply),
    ];
    this.element = openDialog(title, content, () => dryRun && !this.#fields.disabled && this.#attempt(dryRun));
    this.element.addEventListener('close', notifyRoute);
  }

  /** @param {boolean} isApplied */
  setApplied(isApplied) {
    const focused = document.activeElement;
    const dryRun = this.element.querySelector('[type=submit]') ?? {};
    this.#fields.disabled = this.#apply.hidden = dryRun.hidden = isApplied;
    this.#undo.hidden = !isApplied;
    // The focus moves to Close, so that a repeated Enter does not reverse the change.
    if (focused.hidden || this.#fields.contains(focused)) this.element.querySelector('.actions button').focus();
  }

  /**
   * Runs one request at a time, and shows its error. A disabled button would lose the focus.
   * @param {() => Promise<void>} request
   */
  async #attempt(request) {
    if (this.#isBusy) return;
    this.#isBusy = true;
    say(this.problem, '');
    try {
      await request();
    } catch (error) {
      say(this.problem, explain(error));
    }
    this.#isBusy = false;
  }

  /** `navigator.clipboard` does not exist on a page that another host serves without TLS. */
  #copy() {
    getSelection().selectAllChildren(this.line);
    document.execCommand('copy');
  }
}
