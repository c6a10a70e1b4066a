// Reloads the page if a script or the stylesheet fails to load, as when the network changes or the node restarts.
// A browser runs no module if one import fails, and never requests it again, so this is a classic script without imports.
'use strict';

{
  const RETRY_MS = 3000;
  let hasFailed = false;

  /** A reload while the node is down would leave the browser's error page. */
  const reloadIfReachable = async () => {
    const response = await fetch('/health/live', { signal: AbortSignal.timeout(RETRY_MS) }).catch(() => null);
    if (response?.ok) location.reload();
    else setTimeout(reloadIfReachable, RETRY_MS);
  };

  const showFailure = () => {
    const [verdict, word, sentence] = [document.getElementById('verdict'), document.createElement('strong'), document.createElement('p')];
    word.textContent = 'Unavailable';
    sentence.textContent = 'The console did not load. Retrying.';
    verdict.className = 'unavailable';
    verdict.replaceChildren(word, sentence);
  };

  // The error event of an element does not bubble.
  window.addEventListener('error', ({ target }) => {
    if (hasFailed || !target.matches?.('script, link[rel=stylesheet]')) return;
    hasFailed = true;
    if (document.readyState === 'loading') document.addEventListener('DOMContentLoaded', showFailure);
    else showFailure();
    setTimeout(reloadIfReachable, RETRY_MS);
  }, { capture: true });
}
