// Keeps pages up to date, and follows a link that signs in. Every page also works without scripts.
import { follow } from './live.js';

const link = document.querySelector('form[data-at-once]');
if (link instanceof HTMLFormElement) link.submit();

const main = document.getElementById('main');
const stale = document.getElementById('stale');
if (main && stale) follow(main, stale);

// A page from the back/forward cache would show old data, and repeat the idempotency key of its form.
addEventListener('pageshow', (shown) => {
  if (shown.persisted) location.reload();
});
