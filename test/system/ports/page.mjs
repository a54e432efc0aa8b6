// The functions that the tests call in a page of server.mjs. Each one that takes an address reports whether it got the content.

const succeeds = (promise) => promise.then((result) => result !== false, () => false);
const add = (tag, properties) => document.body.appendChild(Object.assign(document.createElement(tag), properties));
const loaded = (element) => new Promise((onload, onerror) => Object.assign(element, { onload, onerror }));
const showsContent = (frame) => loaded(frame).then(() => frame.contentWindow.length > 0);

Object.assign(window, {
  add,
  byFetch: (url, options) => succeeds(fetch(url, { credentials: 'include', ...options }).then(async (r) => (await r.text(), r.ok && !r.redirected))),
  byPost: (url) => byFetch(url, { method: 'POST', mode: 'no-cors', referrerPolicy: 'no-referrer' }),
  byCache: (url) => byFetch(url, { credentials: 'omit', cache: 'force-cache' }),
  byScript: (src) => succeeds(loaded(add('script', { src }))),
  byImage: (src) => succeeds(loaded(add('img', { src }))),
  byFrame: (src) => showsContent(add('iframe', { src })),
  bySocket: (url) => succeeds(new Promise((onopen, onerror) => {
    window.socket = Object.assign(new WebSocket(url.replace(/^http/, 'ws')), { onopen, onerror });
  })),

  // This one leaves the page.
  submit: (action) => add('form', { action, method: 'POST' }).submit(),

  prefetch: (url) => add('script', { type: 'speculationrules', text: JSON.stringify({ prefetch: [{ urls: [url], referrer_policy: 'no-referrer' }] }) }),

  parentDomain: location.hostname.replace(/^[^.]*\./, ''),
  relaxDomain: () => succeeds(Promise.resolve().then(() => (document.domain = parentDomain))),
  readsPopup: () => succeeds(Promise.resolve().then(() => popup.document.body.innerText)),

  installWorker: (url, scope) => succeeds(navigator.serviceWorker.register(url, { scope }).then(({ installing }) => installing &&
    new Promise((done) => (installing.onstatechange = () => installing.state === 'activated' && done())))),

  // All that a page can learn about how the browser came to it.
  traces: async () => ({
    location: location.href,
    referrer: document.referrer,
    history: JSON.stringify([...navigation.entries(), navigation.activation?.from].map((entry) => entry?.url)),
    performance: JSON.stringify(performance.getEntries()),
    cookies: document.cookie + JSON.stringify(await cookieStore.getAll().catch(String)),
  }),
});

if (parent !== window) {
  parent.postMessage({ traces: await traces(), works: await byFetch('/') && await bySocket(location.origin) }, '*');
}
