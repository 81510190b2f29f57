'use strict';
(async function () {
  const root = document.documentElement, $ = id => document.getElementById(id);
  let errors = 0, drawn = 0;
  window.addEventListener('error', () => { root.dataset.errors = ++errors; });
  window.addEventListener('unhandledrejection', () => { root.dataset.errors = ++errors; });
  root.dataset.errors = 0; root.dataset.drawn = 0;
  if (!window.DecompressionStream) { $('old-browser').hidden = false; return; }

  // ---- An open iframe delays the load event until the visible figures are drawn,
  // because screenshot and print tools wait only for that event.
  const held = document.createElement('iframe');
  held.hidden = true; document.body.append(held); held.contentDocument.open();
  const ready = () => {
    if (!root.dataset.ready) { root.dataset.ready = Math.round(performance.now()); held.contentDocument.close(); setTimeout(() => held.remove(), 0); }
  };

  // ---- plotly.js and the data are stored compressed. Each data line is a name, a tab and JSON.
  async function unpack(id) {
    const text = atob($(id).textContent), bytes = new Uint8Array(text.length);
    for (let i = 0; i < text.length; i++) bytes[i] = text.charCodeAt(i);
    return new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream('deflate'))).text();
  }
  const lines = await unpack('packed-data');
  const texts = new Map(lines.split('\n').map(line => [line.slice(0, line.indexOf('\t')), line.slice(line.indexOf('\t') + 1)]));
  const read = name => JSON.parse(texts.get(name));
  // plotly.js is unpacked only once, when it is first needed.
  let library;
  function plotly() {
    return library ??= unpack('packed-plotly').then(text => {
      const script = document.createElement('script');
      script.textContent = text; document.head.append(script); script.remove();
    });
  }
  const config = {responsive: true, displaylogo: false, modeBarButtons: [['toImage', 'zoom2d', 'pan2d', 'resetScale2d']]};
  const el = (tag, props, ...kids) => { const e = Object.assign(document.createElement(tag), props || {}); e.append(...kids); return e; };

  // ---- Figures are drawn one at a time as they approach the viewport, so the page stays responsive.
  const waiting = new Map(), line = [];
  let busy = false;
  const near = new IntersectionObserver(seen => {
    line.push(...seen.filter(one => one.isIntersecting).map(one => one.target));
    if (!busy) next();
  }, {rootMargin: '150px 0px'});
  function when(box, make) { if (box) { waiting.set(box, make); near.observe(box); } }
  function now(box) {
    if (!waiting.has(box)) return;
    const make = waiting.get(box);
    waiting.delete(box); near.unobserve(box);
    return make();
  }
  function next() {
    busy = line.length > 0;
    if (busy) Promise.resolve(now(line.shift())).then(() => setTimeout(next, 0));
    else if ($('packed-plotly')) plotly().then(ready);  // Printing needs plotly.js to be loaded already.
    else ready();
  }
  window.addEventListener('beforeprint', () => {
    for (const fold of document.querySelectorAll('details')) fold.open = true;
    for (const box of [...waiting.keys()]) now(box);
    if ($('closer')) showTrial();
  });

  const narrow = matchMedia('(max-width: 700px)').matches;
  async function draw(box) {
    await plotly();
    const figure = {...read(box.dataset.figure), ...(narrow && box.dataset.narrow && read(box.dataset.narrow))};
    const tools = {...config, displayModeBar: box.dataset.narrow ? false : 'hover'};
    return Plotly.newPlot(box, figure.data, figure.layout, tools).then(() => {
      box.on('plotly_click', event => clicked(event.points[0].customdata));
      root.dataset.drawn = ++drawn;
    });
  }

  // ---- The menus choose the partition duration and cluster size for the headline, bars and table.
  const length = $('length'), size = $('size');
  let cuts, wanted = length && length.value;  // the duration that the user chose last
  function put(pieces) { for (const id in pieces) if ($(id)) $(id).innerHTML = pieces[id]; makeScrollersFocusable(); }
  // the keyboard can scroll a box only if the box can get the focus
  function makeScrollersFocusable() { for (const box of document.querySelectorAll('pre, .scroll')) box.tabIndex = 0; }
  function showCut() {
    cuts ??= read('cuts');
    const {lengths: own} = cuts[size.value], options = [...length.options];
    const place = name => options.findIndex(one => one.value === name), at = place(wanted);
    const chosen = Object.keys(own).reduce((near, name) => Math.abs(place(name) - at) < Math.abs(place(near) - at) ? name : near);
    for (const one of options) one.disabled = !own[one.value];  // This size has no such trials.
    length.value = chosen;
    $('instead').textContent = chosen === wanted ? '' : 'This cluster size has no trials with a partition of ' + options[at].textContent + '.';
    // If an experiment's own answer heads the page, the sweep's headline has a heading of its own.
    const {heading, ...pieces} = own[chosen].pieces;
    put({...pieces, [$('sweep-heading') ? 'sweep-heading' : 'heading']: heading});
    if (meta) { begin(); render(); }
  }

  // ---- A menu chooses the cluster size of the figure over time.
  function showTimeSize() {
    const plot = () => $('over-time').querySelector('.plot');
    if (plot()) window.Plotly?.purge(plot());
    put({'over-time': read('time-sizes')[$('time-size').value]});
    const box = plot();
    when(box, () => draw(box));
  }

  // ---- A menu chooses the metric of the further curves.
  function showMetric() { put({'chosen-metric': read('metrics')[$('metric').selectedIndex]}); }

  // ---- A single trial is drawn when the user selects it.
  const pick = $('trial-pick');
  async function showTrial() {
    const at = +pick.value;
    if (texts.has('strips-' + at)) put(read('strips-' + at));
    if (!$('closer') || !$('closer').open) return;
    await plotly();
    for (const kind of ['timeline', 'spacetime']) {
      const box = $(kind), name = kind + '-' + at;
      if (!box) continue;
      box.hidden = !texts.has(name);
      box.previousElementSibling.hidden = box.hidden;
      if (box.hidden) continue;
      const figure = {...read(name), ...(narrow && read('narrow-' + name))};
      box.previousElementSibling.textContent = figure.layout.meta;
      box.style.setProperty('--high-narrow', figure.layout.height + 'px');
      box.style.setProperty('--high', figure.layout.height + 'px');
      Plotly.react(box, figure.data, figure.layout, {...config, displayModeBar: narrow ? false : 'hover'});
    }
  }

  // ---- A click on a configuration in the bar figure shows one of its trials.
  function showStore(name) {
    const bare = text => text.replace(/\d+/g, ''), options = pick ? [...pick.options] : [];
    const own = options.find(one => one.textContent === name) || options.find(one => bare(one.textContent) === bare(name));
    if (!own) return;
    pick.value = own.value;
    showTrial();
    $('single').scrollIntoView({behavior: 'smooth'});
  }

  // ---- the table of trials
  let meta, count, columns, inexact;  // These are set when the table is first built.
  function at(name, i) {
    const c = columns[name];
    if (!c) return null;
    if (c.same) return at(c.same, i);
    return c.words ? (c.at[i] < 0 ? null : c.words[c.at[i]]) : c.values[i];
  }
  const state = {pick: {}, cut: '', text: '', sort: '', up: true, page: 0, on: -1, shown: []};
  const perPage = 25;
  const format = (name, v) => {
    if (v === null || v === undefined) return '\u2013';
    if (typeof v === 'boolean' || typeof v === 'string') return String(v);
    if (/_us$/.test(name)) {
      const [scale, unit] = Math.abs(v) >= 1e6 ? [1e6, ' s'] : Math.abs(v) >= 1e3 ? [1e3, ' ms'] : [1, ' us'];
      return +(v / scale).toPrecision(4) + unit;
    }
    return Number.isInteger(v) ? String(v) : String(+v.toPrecision(4));
  };
  // A bound or an unknown value has a text of its own, and is sorted by its stored value.
  const cellText = (name, i) => inexact?.[i]?.[name] ?? format(name, at(name, i));
  function matches(i) {
    for (const name in state.pick) if (state.pick[name] !== '' && String(at(name, i)) !== state.pick[name]) return false;
    const us = at('duration_us', i) || 0;
    if (state.cut === 'healthy' && us > 0) return false;
    if (state.cut === 'partitioned' && us <= meta.deadline_us) return false;
    return !state.text || meta.coordinates.some(name => String(at(name, i)).toLowerCase().includes(state.text));
  }
  function order(list) {
    if (!state.sort) return list;
    const name = state.sort, sign = state.up ? 1 : -1;
    return list.sort((i, j) => {
      const a = at(name, i), b = at(name, j);
      if (a === null || b === null) return (a === null) - (b === null);
      return sign * (a < b ? -1 : a > b ? 1 : 0) || i - j;
    });
  }
  function render() {
    const list = [];
    for (let i = 0; i < count; i++) if (matches(i)) list.push(i);
    order(list);
    const pages = Math.max(1, Math.ceil(list.length / perPage));
    state.page = Math.min(state.page, pages - 1);
    const head = el('tr');
    for (const name of state.shown) {
      const th = el('th', {tabIndex: 0, title: name + (meta.titles[name] ? ': ' + meta.titles[name] : '')});
      th.onclick = () => { state.up = state.sort === name ? !state.up : true; state.sort = name; render(); };
      th.textContent = name.replace(/_us$/, '').replaceAll('_', ' ');
      if (state.sort === name) th.setAttribute('aria-sort', state.up ? 'ascending' : 'descending');
      head.append(th);
    }
    const body = el('tbody');
    for (const i of list.slice(state.page * perPage, (state.page + 1) * perPage)) {
      const tr = el('tr', {tabIndex: 0, className: i === state.on ? 'on' : '', onclick: () => { state.on = i; detail(i); render(); }});
      for (const name of state.shown) {
        const v = at(name, i);
        tr.append(el('td', {textContent: cellText(name, i), className: v === null ? 'null' : typeof v === 'number' ? 'n' : 'w'}));
      }
      body.append(tr);
    }
    $('trials-table').replaceChildren(el('thead', {}, head), body);
    $('matching').textContent = list.length + ' of ' + count + ' ' + meta.unit + ', page ' + (state.page + 1) + ' of ' + pages;
    for (const name in pickers) pickers[name].value = state.pick[name] || '';
    $('cut').value = state.cut;
  }
  function detail(i) {
    const box = $('trial-detail'), list = el('dl'), known = Object.keys(columns).filter(name => name !== 'replay' && at(name, i) !== null).sort();
    for (const name of known) {
      const term = el('dt', {textContent: name, title: meta.titles[name] || ''});
      list.append(el('div', {}, term, el('dd', {textContent: cellText(name, i)})));
    }
    const command = el('pre', {textContent: (at('replay', i) || meta.command || '').replace('{seed}', at('seed', i)), id: 'replay-command', tabIndex: 0});
    const copy = el('button', {textContent: 'Copy', onclick: () => navigator.clipboard && navigator.clipboard.writeText(command.textContent)});
    const digest = at('record', i), nulls = Object.keys(columns).length - known.length - 1;
    box.replaceChildren(el('h3', {textContent: meta.coordinates.map(name => name + ' ' + at(name, i)).join(' · ')}),
      el('p', {}, 'This command replays the trial' + (digest ? ' (digest ' + digest + ') ' : ' '), copy), command,
      el('p', {className: 'faint', textContent: 'These are the metrics of the trial. Another ' + nulls + ' metrics have no value in it.'}), list);
  }
  const pickers = {};
  function reset(shown) {
    Object.assign(state, {pick: {}, cut: '', text: '', page: 0, sort: ''}, shown ? {shown: shown} : {});
    $('find').value = '';
  }
  // Filter the table to the cluster size and partition duration that the menus select.
  function begin() {
    if (length) Object.assign(state.pick, {nodes: size.value, duration: length.value});
    if (![...Array(count).keys()].some(matches)) state.pick = {};
  }
  function known(name, value) {
    const words = [...new Set(Array.from({length: count}, (_, i) => String(at(name, i))))];
    return words.includes(value) ? value : words.filter(word => value.startsWith(word)).sort((a, b) => b.length - a.length)[0] || '';
  }
  function clicked(data) {
    if (!Array.isArray(data) || data.length < 3 || typeof data[0] !== 'string' || !$('trials')) return;
    now($('trials')); reset();
    state.pick.label = known('label', data[0]); state.pick.nodes = String(data[1]);
    if (data[2] === 'healthy' || data[2] === 'partitioned') state.cut = data[2]; else if (data[2]) state.pick.duration = String(data[2]);
    render(); unfold($('trials')); $('trials').scrollIntoView({behavior: 'smooth'});
  }
  function unfold(target) {
    for (let at = target; at; at = at.parentElement) if (at.tagName === 'DETAILS') at.open = true;
    const fold = target && target.querySelector(':scope > details.fold');
    if (fold) fold.open = true;
  }
  function linked(event) {
    const inner = event.target.closest("a[href^='#']");
    const link = event.target.closest('[data-rows]');
    if (inner || link) now($('trials'));
    if (inner) unfold($(inner.getAttribute('href').slice(1)));
    if (!link || !meta) return;  // A running sweep's report has no table yet.
    const wanted = JSON.parse(link.dataset.rows);
    if (!inner) { unfold($('trials')); $('trials').scrollIntoView({behavior: 'smooth'}); }
    reset(wanted.columns ? meta.coordinates.concat(wanted.columns.filter(name => columns[name])) : meta.columns.slice());
    Object.assign(state.pick, wanted.pick || {}); state.cut = wanted.cut || '';
    render();
  }

  function open() {
    meta = read('meta'); ({count, columns, inexact} = read('rows')); state.shown = meta.columns.slice();
    for (const name of meta.pickers) {
      const select = el('select', {ariaLabel: name}, el('option', {value: '', textContent: 'any ' + name}));
      select.onchange = () => { state.pick[name] = select.value; state.page = 0; render(); };
      const words = new Set(Array.from({length: count}, (_, i) => at(name, i)));
      for (const word of words) select.append(el('option', {value: String(word), textContent: String(word)}));
      pickers[name] = select; $('pickers').append(select);
    }
    $('cut').onchange = () => { state.cut = $('cut').value; state.page = 0; render(); };
    $('find').oninput = () => { state.text = $('find').value.toLowerCase(); state.page = 0; render(); };
    $('before').onclick = () => { state.page = Math.max(0, state.page - 1); render(); };
    $('after').onclick = () => { state.page++; render(); };
    $('all-columns').onchange = () => {
      state.shown = $('all-columns').checked ? Object.keys(columns).filter(name => name !== 'replay') : meta.columns.slice();
      render();
    };
    $('reset').onclick = () => { reset(meta.columns.slice()); $('all-columns').checked = false; render(); };
    begin(); render();
    if (count) detail(Math.max(0, [...Array(count).keys()].findIndex(matches)));
  }

  // ---- event handlers and start-up
  makeScrollersFocusable();
  document.addEventListener('click', linked);
  document.addEventListener('click', event => {
    const store = event.target.closest('[data-store]'), copied = event.target.closest('[data-copy]');
    if (store) showStore(store.dataset.store);
    if (copied && navigator.clipboard) navigator.clipboard.writeText(copied.previousElementSibling.textContent);
  });
  document.addEventListener('keydown', event => {
    const store = event.target.closest('[data-store]');
    if (!store || ![' ', 'Enter'].includes(event.key)) return;
    event.preventDefault(); showStore(store.dataset.store);
  });
  // Enter sorts by a heading or opens a row of the table of trials; the table is rebuilt, so the focus is put back
  $('trials-table')?.addEventListener('keydown', event => {
    if (event.key !== 'Enter') return;
    const stops = () => [...$('trials-table').querySelectorAll('[tabindex]')], place = stops().indexOf(event.target);
    event.target.click(); stops()[place]?.focus();
  });
  if (length) { length.onchange = () => { wanted = length.value; showCut(); }; size.onchange = showCut; }
  if ($('time-size')) $('time-size').onchange = showTimeSize;
  if ($('metric')) { $('metric').onchange = showMetric; showMetric(); }
  if (pick) pick.onchange = showTrial;
  if ($('closer')) $('closer').addEventListener('toggle', showTrial);
  for (const box of document.querySelectorAll('.plot[data-figure]')) when(box, () => draw(box));
  when($('trials'), open);
  const [visit] = performance.getEntriesByType('navigation');
  if (location.hash && !(visit && visit.type === 'reload')) {
    now($('trials'));
    const target = document.getElementById(decodeURIComponent(location.hash.slice(1)));
    unfold(target);
    if (target) target.scrollIntoView();
  }
  if (!waiting.size) next();  // No observer is left to end the loading.
})();

// ---- The report of a running sweep reloads itself, but waits up to 30 s while the user interacts.
(function () {
  const root = document.documentElement, every = 1000 * root.dataset.renew, written = 1000 * root.dataset.written;
  if (!every) return;
  const status = document.getElementById('status'), silent = Date.now() - written > Math.max(90000, 5 * every);
  if (silent) {
    status.replaceChildren(status.querySelector('b'), ': there has been no new result since ' + new Date(written).toLocaleTimeString()
      + '. The sweep may have been stopped. Run the same command again to resume it.');
  }
  let touched = 0;
  for (const what of ['pointermove', 'pointerdown', 'keydown', 'wheel', 'touchmove']) {
    window.addEventListener(what, () => { touched = Date.now(); }, {passive: true});
  }
  const due = Date.now() + (silent ? Math.max(30000, every) : every);
  setInterval(() => {
    const rests = Date.now() - touched > 2500 || Date.now() - due > 30000;
    if (Date.now() > due && rests && !document.hidden) location.reload();
  }, 500);
})();
