// Applies the differences between two versions of a page. What has not changed is not touched, so that
// focus, selection and scroll position stay.

/** @param {Node} node */
const idOf = (node) => (node instanceof Element ? node.id : '');

/**
 * Makes one node equal to another, except for what the user has typed or opened.
 * @param {Node} to
 * @param {Node} from
 */
export function morph(to, from) {
  if (to.isEqualNode(from)) return;
  if (!(to instanceof Element && from instanceof Element)) {
    to.nodeValue = from.nodeValue;
    return;
  }
  if (to instanceof HTMLInputElement) return;
  if (to instanceof HTMLDetailsElement) from.toggleAttribute('open', to.open);
  for (const { name, value } of from.attributes) {
    if (to.getAttribute(name) !== value) to.setAttribute(name, value);
  }
  for (const { name } of [...to.attributes]) {
    if (!from.hasAttribute(name)) to.removeAttribute(name);
  }
  // Output stands still while the user has scrolled back in it, because its first lines may be removed.
  if (to.matches('.stream.end') && to.scrollTop < -40 && from.closest('[data-live]')) return;
  morphChildren(to, from);
}

/**
 * Matches children by their id, so that a new row at the top of a table moves the other rows
 * instead of rewriting them.
 * @param {Element} to
 * @param {Element} from
 */
function morphChildren(to, from) {
  const wanted = new Set([...from.children].map(idOf));
  /** @type {Map<string, Element>} */
  const known = new Map();
  for (const child of [...to.children].filter(idOf)) {
    if (wanted.has(child.id)) known.set(child.id, child);
    else child.remove();
  }
  let at = to.firstChild;
  /** @param {ChildNode} node */
  const drop = (node) => {
    const next = node.nextSibling;
    node.remove();
    return next;
  };
  for (const next of from.childNodes) {
    /** @type {ChildNode | undefined} */
    let same = known.get(idOf(next));
    // Moving an element would take the focus from it, so what stands before it goes instead.
    while (same && at && !idOf(at)) at = drop(at);
    if (at && !idOf(next) && !idOf(at) && at.nodeName === next.nodeName) same = at;
    if (same === at) at = at.nextSibling;
    else to.insertBefore(same ?? document.importNode(next, true), at);
    if (same) morph(same, next);
  }
  while (at) at = drop(at);
}
