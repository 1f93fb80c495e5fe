// Elements, and how numbers, times and addresses are written. Text from clients
// only ever becomes a text node or an attribute.

export const $ = (selector, of = document) => of.querySelector(selector);
export const $$ = (selector, of = document) => [...of.querySelectorAll(selector)];

// el('a.row', { href }, 'text', child) makes an element. null and false leave an
// attribute or a child out.
export function el(kind, attributes = {}, ...children) {
  const [tag, ...classes] = kind.split('.');
  const e = document.createElement(tag);
  if (classes.length) e.className = classes.join(' ');
  for (const [name, value] of Object.entries(attributes)) if (value != null && value !== false) e.setAttribute(name, value);
  e.append(...present(children));
  return e;
}

const present = children => children.flat(Infinity).filter(c => c != null && c !== false);

// shape shows a <symbol> of index.html. The text beside it says the same.
export function shape(id) {
  const svg = document.createElementNS('http://www.w3.org/2000/svg', 'svg');
  svg.append(document.createElementNS('http://www.w3.org/2000/svg', 'use'));
  svg.firstChild.setAttribute('href', '#' + id);
  svg.setAttribute('aria-hidden', 'true');
  return svg;
}

// style sets custom properties. The policy of the page forbids style attributes in
// the text of the page, not this.
export function style(e, properties) {
  for (const [name, value] of Object.entries(properties)) e.style.setProperty('--' + name, value);
  return e;
}

// update gives a place these children. What is there already stays as it is, with its
// focus, selection and scroll position: only differences are changed. Children with
// data-key, such as rows, are recognised when others come or go above them.
export function update(place, ...children) {
  const wanted = present(children).map(c => c instanceof Node ? c : new Text(c));
  const keys = new Set(wanted.map(c => c.dataset?.key)), keyed = new Map();
  for (const child of [...place.children].filter(c => c.dataset.key)) {
    if (keys.has(child.dataset.key)) keyed.set(child.dataset.key, child);
    else child.remove();
  }
  wanted.forEach((want, i) => {
    let have = place.childNodes[i];
    const key = want.dataset?.key, same = key && keyed.get(key);
    if (key && have?.dataset?.key !== key) {
      place.insertBefore(same || want, have || null);
      have = same || want;
    }
    if (!have) place.append(want);
    else if (have === want || have.isEqualNode(want)) return;
    else if (have.nodeType === Node.ELEMENT_NODE && have.tagName === want.tagName) {
      for (const { name } of [...have.attributes]) {
        if (!want.hasAttribute(name) && name !== 'open') have.removeAttribute(name); // the user opens details
      }
      for (const { name, value } of want.attributes) {
        if (name === 'style') have.style.cssText = value;
        else if (have.getAttribute(name) !== value) have.setAttribute(name, value);
      }
      update(have, ...want.childNodes);
    } else have.replaceWith(want);
  });
  while (place.childNodes.length > wanted.length) place.lastChild.remove();
}

// storage returns localStorage or sessionStorage. A browser that blocks cookies refuses both, and then gets an object
// that lasts until the page is reloaded.
export function storage(name) {
  try {
    return window[name] ?? {};
  } catch {
    return {};
  }
}

// sentence makes one of the server's words.
export const sentence = text => text ? `${text[0].toUpperCase()}${text.slice(1)}${/[.!?:]$/.test(text) ? '' : '.'} ` : '';
export const number = n => n.toLocaleString('en');
// byID orders nsqds by host and port, with numbers in order: nsqd2 comes before nsqd10.
const collator = new Intl.Collator('en', { numeric: true });
export const byID = (a, b) => collator.compare(a.id, b.id);
export const many = (n, one) => `${number(n)} ${one}${n === 1 ? '' : 's'}`;

// age writes how long something takes or has taken.
export function age(ms) {
  const s = Math.max(0, Math.floor(ms / 1000));
  if (s < 120) return `${s} s`;
  if (s < 2 * 3600) return `${Math.floor(s / 60)} min`;
  if (s < 48 * 3600) return `${Math.floor(s / 3600)} hours`;
  return `${Math.floor(s / 86400)} days`;
}

// since and until are clocks that run: for how long something has been so, and how
// long it will be.
export const since = ms => clock('span', 'since', Date.now() - ms);
export const until = ms => clock('b', 'until', Date.now() + ms);
function clock(kind, way, at) {
  const e = el(kind, { ['data-' + way]: Math.round(at / 1000) * 1000, 'aria-live': 'off' }); // else an alert is read again each second
  run(e);
  return e;
}
function run(e) {
  const { since, until } = e.dataset, left = Math.max(0, Math.round((until - Date.now()) / 1000));
  const text = since ? age(Date.now() - since) : `${Math.floor(left / 60)}:${String(left % 60).padStart(2, '0')}`;
  if (e.textContent !== text) e.textContent = text;
}
setInterval(() => $$('[data-since], [data-until]').forEach(run), 1000);

// address writes host:port so that what tells it from others stands out: the first
// label of a name, and a port that is not nsqd's usual one.
export function address(id) {
  const [, host, port] = /^(.*?)(:\d+)?$/s.exec(id), isIP = /^[\d.]+$|[:[]/.test(host);
  const [, first, domain] = isIP ? ['', host, ''] : /^([^.]*)(.*)$/s.exec(host);
  return [first, domain && el('span.domain', {}, domain), port === ':4150' ? el('span.domain', {}, port) : port];
}

// wrappable lets a long address wrap after a dot or before its port, and not in the middle of a number.
export const wrappable = text => text.split(/(?<=\.)|(?=:\d+$)/).map(part => [part, el('wbr')]);

// shortAddress is enough to tell nsqds apart in a sentence.
export const shortAddress = id => {
  const [first, , port] = address(id);
  return [first, typeof port === 'string' && port];
};

// commonPart is what all zones begin with, up to a hyphen: phones leave it out.
export function commonPart(zones) {
  let common = zones.length > 1 ? zones[0] : '';
  while (!zones.every(z => z.startsWith(common))) common = common.slice(0, -1);
  return common.slice(0, common.lastIndexOf('-') + 1);
}

// copy is a command with a button that copies it.
export const copy = (command, kind = 'button.copy') =>
  el(kind, { type: 'button', 'data-do': 'copy', 'data-of': command }, el('code', {}, command), el('span', {}, 'Copy'));

// quote makes one word of a shell's command line of any text.
export const quote = text => /^\w[\w.:@%+=#/-]*$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;

export const link = (view, name, query = '') => `#/${view}${name ? '/' + encodeURIComponent(name) : ''}${query && '?' + query}`;
export function producerLink(id) {
  const [first, domain, port] = address(id);
  return el('a', { href: link('producers', id) }, first, domain, el('wbr'), port);
}

// operands quotes the arguments of a lookupctl command. It adds "--" if one of them would be taken for a flag.
export const operands = (...args) => (args.some(arg => arg.startsWith('-')) ? '-- ' : '') + args.map(quote).join(' ');

export const mostRows = 500; // A list with more makes the page slow.

// tools are a field that filters a list, and tabs: [state in the address, name, count].
export function tools(view, query, placeholder, label, tabs) {
  const q = query.get('q') || '', now = query.get('state') || '';
  const address = key => link(view, '', new URLSearchParams({ ...q && { q }, ...key && { state: key } }).toString());
  return el('div.tools', {},
    el('label.filter', {}, shape('search'), el('span.sr', {}, label),
      el('input', { type: 'search', 'data-filter': view, value: q, placeholder, autocomplete: 'off', spellcheck: 'false' })),
    el('nav.tabs', { 'aria-label': 'Show' }, tabs.map(([key, name, count]) =>
      el('a', { href: address(key), 'aria-current': key === now && 'true' }, name, count != null && el('span', {}, ` ${number(count)}`)))));
}

// more follows a list that shows some rows and may have others.
export function more(rows, hasMore) {
  if (rows === 0) return el('p.more-rows', {}, 'Nothing matches.');
  return hasMore && el('p.more-rows', {}, `The first ${number(rows)}`,
    rows < mostRows ? el('button', { type: 'button', 'data-do': 'more' }, 'Show 100 more') : '. Type a name to see others.');
}

export const column = (name, kind = '') => el('th' + kind, { scope: 'col' }, name);
