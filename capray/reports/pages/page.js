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
      // An entry without a legend group, such as "Partition", only explains a mark.
      box.on('plotly_legendclick', event => !isKey(event.data[event.curveNumber]));
      box.on('plotly_relayout', () => keepTicks(box));
      root.dataset.drawn = ++drawn;
    });
  }
  const isKey = trace => !trace.legendgroup && trace.x?.length === 1 && trace.x[0] === null;
  // A numeric axis has ticks only at the measured values, so Plotly chooses others if a zoom leaves too few.
  function keepTicks(box) {
    const changes = {};
    for (const [name, axis] of Object.entries(box.layout)) {
      if (!name.startsWith('xaxis') || !axis.range || !axis.ticktext?.every((text, i) => +text === axis.tickvals[i])) continue;
      const [low, high] = axis.range.map(end => axis.type === 'log' ? 10 ** end : end);
      const inside = axis.tickvals.filter(value => low <= value && value <= high).length;
      const mode = inside < Math.min(2, axis.tickvals.length) ? 'auto' : 'array';
      if (mode !== (axis.tickmode || 'array')) changes[name + '.tickmode'] = mode;
    }
    if (Object.keys(changes).length) Plotly.relayout(box, changes);
  }

  // ---- The menus choose the partition duration and cluster size for the headline, bars and table.
  const length = $('length'), size = $('size');
  let cuts, wanted;  // `wanted` is the duration that the user chose last, which a size may lack.
  function put(pieces) { for (const id in pieces) if ($(id)) $(id).innerHTML = pieces[id]; makeScrollersFocusable(); }
  // the keyboard can scroll a box only if the box can get the focus
  function makeScrollersFocusable() { for (const box of document.querySelectorAll('pre, .scroll')) box.tabIndex = 0; }
  function showCut() {
    cuts ??= read('points');
    if (length.value !== rendered.get(length)) wanted = length.value;
    wanted ??= length.value;
    const {lengths: own} = cuts[size.value], options = [...length.options];
    const place = name => options.findIndex(one => one.value === name), at = place(wanted);
    const chosen = Object.keys(own).reduce((near, name) => Math.abs(place(name) - at) < Math.abs(place(near) - at) ? name : near);
    for (const one of options) one.disabled = !own[one.value];  // This size has no such trials.
    length.value = chosen;
    $('instead').textContent = chosen === wanted ? '' : 'This cluster size has no trials with a partition of ' + options[at].textContent + '.';
    // If an experiment's own answer heads the page, the sweep's headline has a heading of its own.
    const {heading, ...pieces} = own[chosen].pieces;
    put({...pieces, [$('sweep-heading') ? 'sweep-heading' : 'heading']: heading});
    if (meta) pickCut();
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
    update();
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
  // The controls hold the selection. `state` has only what no control shows: the order, the page,
  // the open row and the metrics that a clicked point or link asked for.
  const state = {sort: '', up: true, page: 0, on: -1, asked: []};
  const perPage = 25, pickers = {};
  const metricNames = () => Object.keys(columns).filter(name => name !== 'replay' && name !== 'replay_note');
  const rounded = (v, options) => v.toLocaleString('en', {roundingMode: 'halfEven', ...options});
  // This follows `percent` and `format_duration` in theme.py, so that the table agrees with the terminal.
  function format(name, v) {
    if (typeof v !== 'number' || meta.coordinates.includes(name)) return String(v ?? '\u2013');
    if (name.endsWith('_us')) {
      const us = Math.abs(v), [scale, unit] = us >= 120e6 ? [60e6, ' min'] : us >= 99500 || !us ? [1e6, ' s'] : [1e3, ' ms'];
      return rounded(v / scale, us < 100 ? {} : {maximumFractionDigits: us / scale < 9.95 ? 1 : 0}) + unit;
    }
    if (!meta.fractions.includes(name)) return rounded(v, Math.abs(v) < 100 ? {maximumSignificantDigits: 3} : {maximumFractionDigits: 0});
    return 0 < v && v < 0.01 ? '<1%' : 0.99 < v && v < 1 ? '>99%' : rounded(100 * v, {maximumFractionDigits: 0}) + '%';
  }
  // A bound or an unknown value has a text of its own, and is sorted by its stored value.
  const cellText = (name, i) => inexact?.[i]?.[name] ?? format(name, at(name, i));
  // Return the rows that the controls select. A row must have every word of the search, and a number only as a whole.
  function selected() {
    const picked = Object.entries(pickers).filter(([, menu]) => menu.value), cut = $('cut').value;
    const words = ($('find').value.match(/\S+/g) || []).map(word => new RegExp(
      word.replace(/\W/g, '\\$&').replace(/^\d/, '(?<![\\d.])$&').replace(/\d$/, '$&(?![\\d.])'), 'i'));
    return [...Array(count).keys()].filter(i => {
      const us = at('duration_us', i) || 0;
      if (cut === 'healthy' ? us > 0 : cut === 'partitioned' && us <= meta.deadline_us) return false;
      return picked.every(([name, menu]) => String(at(name, i)) === menu.value)
        && words.every(word => meta.coordinates.some(name => word.test(at(name, i) ?? '')));
    });
  }
  function order(list) {
    if (!state.sort) return list;
    const name = columns[state.sort + '_us'] ? state.sort + '_us' : state.sort, sign = state.up ? 1 : -1;
    const {compare} = new Intl.Collator('en', {numeric: true});
    return list.sort((i, j) => {
      const a = at(name, i), b = at(name, j);
      if (a === null || b === null) return (a === null) - (b === null);
      return sign * (typeof a === 'string' ? compare(a, b) : a - b) || i - j;
    });
  }
  function showTable() {
    const list = order(selected()), pages = Math.max(1, Math.ceil(list.length / perPage));
    state.page = Math.max(0, Math.min(state.page, pages - 1));
    const listed = list.slice(state.page * perPage, (state.page + 1) * perPage);
    if (!listed.includes(state.on)) state.on = listed[0] ?? -1;
    const shown = new Set([...meta.coordinates, ...state.asked, ...($('all-columns').checked ? metricNames() : meta.columns)]);
    const head = el('tr');
    for (const name of shown) {
      const th = el('th', {tabIndex: 0, title: name + (meta.titles[name] ? ': ' + meta.titles[name] : '')});
      th.onclick = () => { state.up = state.sort === name ? !state.up : true; state.sort = name; update(); };
      th.textContent = name.replace(/_us$/, '').replaceAll('_', ' ');
      if (state.sort === name) th.setAttribute('aria-sort', state.up ? 'ascending' : 'descending');
      head.append(th);
    }
    const body = el('tbody');
    for (const i of listed) {
      const tr = el('tr', {tabIndex: 0, className: i === state.on ? 'on' : '', onclick: () => { state.on = i; update(); }});
      for (const name of shown) {
        const v = at(name, i), kind = v === null ? 'null' : typeof v === 'number' ? 'n' : 'w';
        tr.append(el('td', {textContent: cellText(name, i), className: kind + (state.asked.includes(name) ? ' asked' : '')}));
      }
      body.append(tr);
    }
    $('trials-table').replaceChildren(el('thead', {}, head), body);
    $('matching').textContent = list.length + ' of ' + count + ' ' + meta.unit + ', page ' + (state.page + 1) + ' of ' + pages;
    $('trial-detail').replaceChildren(...(listed.length ? detail(state.on) : []));
  }
  // Return the elements that describe one trial: a heading, the command if there is one, and the stored values.
  function detail(i) {
    const list = el('dl'), known = metricNames().filter(name => at(name, i) !== null).sort();
    for (const name of known) {
      const term = el('dt', {textContent: name, title: meta.titles[name] || ''}), v = at(name, i);
      const text = typeof v === 'number' ? rounded(v, {maximumSignificantDigits: 15, useGrouping: false}) : String(v);
      list.append(el('div', {}, term, el('dd', {textContent: inexact?.[i]?.[name] ?? text})));
    }
    const parts = [el('h3', {textContent: meta.coordinates.map(name => name + ' ' + at(name, i)).join(' · ')})];
    if (at('replay', i)) {
      const command = el('pre', {textContent: at('replay', i).replace('{seed}', at('seed', i)), id: 'replay-command', tabIndex: 0});
      const copy = el('button', {textContent: 'Copy', onclick: () => navigator.clipboard?.writeText(command.textContent)});
      parts.push(el('p', {}, at('replay_note', i).replace('{digest}', at('record', i)) + ' ', copy), command);
    }
    const note = 'These are the stored values, with fractions rounded to five digits. Another ' + (metricNames().length - known.length) + ' metrics have no value.';
    return [...parts, el('p', {className: 'faint', textContent: note}), list];
  }
  // Set the table's controls. A label also selects the longest label with which it begins, because a figure may add the topology.
  function select({pick = {}, cut = '', columns: asked = []}) {
    for (const [name, menu] of Object.entries(pickers)) {
      const value = String(pick[name] ?? ''), values = [...menu.options].map(one => one.value);
      const fitting = values.filter(one => one === value || name === 'label' && value.startsWith(one));
      menu.value = fitting.sort((a, b) => b.length - a.length)[0] || '';
    }
    $('cut').value = cut; $('find').value = '';
    Object.assign(state, {sort: '', page: 0, asked: asked.filter(name => columns[name])});
  }
  // Filter the table to the cluster size and partition duration that the menus select, if it has such trials.
  function pickCut() {
    if (!length) return;
    const own = [[pickers.nodes, size.value], [pickers.duration, length.value]].filter(([menu]) => menu);
    for (const [menu, value] of own) menu.value = value;
    if (own.some(([menu]) => menu.selectedIndex < 0) || !selected().length) for (const [menu] of own) menu.value = '';
  }
  function listTrials(wanted) {
    now($('trials'));
    if (!meta) return;  // A running sweep's report has no table yet, and neither has a figure's own page.
    select(wanted);
    const list = selected(), place = Math.max(0, list.findIndex(i => at('seed', i) === wanted.seed));
    Object.assign(state, {on: list[place], page: Math.floor(place / perPage)});
    update();
    unfold($('trials')); $('trials').scrollIntoView({behavior: 'smooth'});
  }
  function clicked(data) {
    if (!Array.isArray(data) || data.length < 3 || typeof data[0] !== 'string') return;
    const [label, nodes, duration] = data, isKind = duration === 'healthy' || duration === 'partitioned';
    listTrials(isKind ? {pick: {label, nodes}, cut: duration} : {pick: {label, nodes, duration}});
  }
  // Return what the points nearest to a click have in common, or nothing if no point is near.
  // The element under the pointer would not do, because markers cover each other.
  function pointsAt(event) {
    const spots = [...event.target.closest('svg')?.querySelectorAll('circle[data-rows]') ?? []].map(spot => {
      const {x, y, width, height} = spot.getBoundingClientRect();
      return {away: Math.hypot(x + width / 2 - event.clientX, y + height / 2 - event.clientY), ...JSON.parse(spot.dataset.rows)};
    });
    const reach = 14, least = Math.min(reach, ...spots.map(spot => spot.away));  // pixels
    if (least === reach) return;
    const hit = spots.filter(spot => spot.away <= least + 1.5);  // A click's position is rounded to pixels.
    const common = Object.entries(hit[0].pick).filter(([name, value]) => hit.every(spot => spot.pick[name] === value));
    return {pick: Object.fromEntries(common), columns: hit.flatMap(spot => spot.columns || [])};
  }
  function unfold(target) {
    for (let at = target; at; at = at.parentElement) if (at.tagName === 'DETAILS') at.open = true;
    const fold = target && target.querySelector(':scope > details.fold');
    if (fold) fold.open = true;
  }
  function linked(event) {
    const inner = event.target.closest("a[href^='#']"), link = event.target.closest('[data-rows]');
    const wanted = pointsAt(event) || link && JSON.parse(link.dataset.rows);
    if (wanted) listTrials(wanted);
    if (!inner) return;
    if (inner.dataset.trial) { pick.value = inner.dataset.trial; update(); }
    now($('trials'));
    unfold($(inner.getAttribute('href').slice(1)));
  }

  function open() {
    meta = read('meta'); ({count, columns, inexact} = read('rows'));
    for (const name of meta.pickers) {
      const menu = el('select', {ariaLabel: name, autocomplete: 'off'}, el('option', {value: '', textContent: 'any ' + name}));
      const words = new Set(Array.from({length: count}, (_, i) => at(name, i)));
      for (const word of words) menu.append(el('option', {value: String(word), textContent: String(word)}));
      pickers[name] = menu; $('pickers').append(menu);
    }
    for (const control of [...Object.values(pickers), $('cut'), $('all-columns')]) control.onchange = refilter;
    $('find').oninput = refilter;
    $('before').onclick = () => { state.page--; update(); };
    $('after').onclick = () => { state.page++; update(); };
    $('reset').onclick = () => { select({}); $('all-columns').checked = false; update(); };
    pickCut(); update();
  }
  function refilter() { state.page = 0; update(); }

  // ---- This function makes the page show what its controls select. It runs after every change, and also
  // when the page is shown, because a browser that goes back restores the controls without an event.
  const parts = [[[length, size], showCut], [[$('time-size')], showTimeSize], [[$('metric')], showMetric], [[pick], showTrial]]
    .filter(([menus]) => menus.every(Boolean));
  // This maps each menu to the value whose content is on the page. The HTML has none for the further metrics.
  const rendered = new Map(parts.flatMap(([menus]) => menus).filter(menu => menu !== $('metric'))
    .map(menu => [menu, (menu.querySelector('[selected]') || menu.options[0]).value]));
  function update() {
    for (const [menus, show] of parts) {
      if (menus.every(menu => menu.value === rendered.get(menu))) continue;
      show();
      for (const menu of menus) rendered.set(menu, menu.value);
    }
    if (meta) showTable();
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
  for (const menu of parts.flatMap(([menus]) => menus)) menu.onchange = update;
  window.addEventListener('pageshow', () => setTimeout(update, 0));
  update();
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
