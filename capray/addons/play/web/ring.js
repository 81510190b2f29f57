// Draws one database as SVG: its nodes in a ring, its links, the messages in flight and the clients'
// results. It also has the helpers that describe operations.

const SVG = "http://www.w3.org/2000/svg";
export const WIDTH = 760, HEIGHT = 480;
export const PHONE = matchMedia("(max-width: 760px)");
const NARROW = 470; // In a column of fewer pixels than this, the ring has larger and fewer texts.
const MARGIN = 36; // The room around the nodes, for the outlines of a network partition's sides.
const REACH = 24; // A tap this far from a link still means that link.
const TIE = 3; // A tap whose distances from two links differ by less than this means both.
// The names that have their own colours in theme.toml. Other values take the unused colours.
const PEOPLE = ["free", "ann", "bob", "cleo", "dan", "eve"];
// Maps a node's role in the protocol to its label and its explanation.
const ROLES = {
  leader: ["leader", "all writes go through it"], primary: ["leader", "all writes go through it"],
  follower: ["follower", "it copies what the leader decides"],
  looking: ["no leader", "it looks for one"], candidate: ["no leader", "it wants to become one"],
  "pre-candidate": ["no leader", "it asks whether it could become one"],
  client: ["no copy", "it passes everything on to the leader"],
};
export const BOX = 132; // The width of the box with a client's request and result.
const MOST_BOXES = 5;
const STACKED = 100; // The height of a named client with its box.
const LONGEST_VALUE = 12; // A longer text fits neither a node nor a client's box.
const SIDE_GAP = 14; // The gap between the outlines of two sides of a network partition.
const GAP = 0.5; // The position along a link at which a network partition stops a message.

/** Create an SVG element with attributes and optional text. */
export function draw(name, attributes = {}, text = "") {
  const element = document.createElementNS(SVG, name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, String(value));
  if (text) element.textContent = text;
  return element;
}

/** Return the index of the last item that begins at or before `at`, or -1. The items must be
 * sorted. */
export function newest(things, at, begins = (thing) => thing[0]) {
  let low = 0, high = things.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (begins(things[middle]) <= at) low = middle + 1;
    else high = middle;
  }
  return low - 1;
}

/** Format a stored value for display. An absent value is "nothing", and siblings are joined by "+". */
export function plain(value) {
  if (value === null || value === undefined) return "nothing";
  if (Array.isArray(value)) return value.length ? value.map(plain).join(" + ") : "nothing";
  return typeof value === "object" ? JSON.stringify(value) : String(value);
}

/** Shorten a long text, or each long text in a list, so that it fits into the drawing. */
function shortened(value) {
  if (Array.isArray(value)) return value.map(shortened);
  return typeof value === "string" && value.length > LONGEST_VALUE ? `${value.slice(0, LONGEST_VALUE - 3)}…` : value;
}

/** Map each written value to the name of its colour.
 * @param {string[]} written @returns {Map<string, string>} */
export function castOf(written) {
  const cast = new Map(written.filter((value) => PEOPLE.includes(value)).map((value) => [value, value]));
  for (const value of written) {
    if (!cast.has(value)) cast.set(value, PEOPLE.find((one) => ![...cast.values()].includes(one)) ?? "eve");
  }
  return cast;
}

/** Return [short text, CSS class, optional warning] for an operation's result at time `at`.
 * @param {import("./types.js").Asked} op @param {number} at @returns {[string, string, string?]} */
export function answer(op, at) {
  if (op.ended === undefined || op.ended === null || at < op.ended) return ["waits …", "waits"];
  if (op.fate) return [`${{ok: "✓", stale: "⚠", refused: "✗", silent: "?"}[op.fate[1]]} ${op.f === "check" ? op.fate[0].replace(/\S+ (-?\d+)/g, "$1") : op.fate[0]}`, op.fate[1]];
  if (op.stale) return [`⚠ ${plain(op.result)}`, "stale", "out of date"];
  if (op.type === "ok") return reads(op) || op.f === "increment" ? [`✓ ${plain(op.result)}`, "ok"] : ["✓ ok", "ok"];
  if (op.no) return [op.f !== "cas" ? "no" : op.value[0] === null ? "no: taken" : `no: not ${plain(op.value[0])}`, "no"];
  if (op.timed_out) return ["? no answer", "silent"];
  return ["✗ refused", "refused"];
}

/** Return an operation's result at time `at` as one text, including any warning.
 * @param {import("./types.js").Asked} op @param {number} at */
export function answered(op, at) {
  const [told, , wrong] = answer(op, at);
  return wrong ? `${told} (${wrong})` : told;
}

/** Describe a request in a few words, such as "write ann".
 * @param {import("./types.js").Asked} op */
export function asked({f, key, value}) {
  const locks = {acquire: "lock", release: "unlock"}[f];
  if (f === "cas") return `write ${plain(value[1])} if ${plain(value[0])}`;
  if (f === "write-for") return `write ${plain(value[0])} for ${value[1] / 1e6}s`;
  if (f === "increment") return `add ${value}`;
  if (f === "append") return `send ${plain(value)}`;
  return locks ? `${locks} ${key}` : ["write", "remove", "pay"].includes(f) ? `${f} ${plain(value)}` : f;
}

/** Describe a request with its client and its server, such as "ann: read at A".
 * @param {import("./types.js").Animation} animation @param {import("./types.js").Asked} op */
export const request = (animation, op) =>
  `${op.who ? `${op.who}: ` : ""}${asked(op)}${op.node === null ? "" : ` at ${animation.names[op.node]}`}`;

/** Return the name of the server that handled `op`, or of the client if it contacted no server.
 * @param {import("./types.js").Animation} animation @param {import("./types.js").Asked} op */
export const decider = (animation, op) => (op.node === null ? op.who || "the client" : animation.names[op.node]);

/** Create the SVG box that shows a client's request and its result. */
export function clientBox() {
  const group = draw("g", {class: "client", visibility: "hidden"});
  const [said, told, wrong] = [["asked", 20], ["told", 41], ["wrong", 60]].map(([name, y]) =>
    draw("text", {class: name, x: BOX / 2, y}));
  const box = draw("rect", {rx: 8, width: BOX, height: 50});
  group.append(box, said, told, wrong);
  return {group, box, said, told, wrong};
}

/** Show an operation in a client's box, or hide the box if there is none. `old` marks an operation
 * that later events have superseded.
 * @param {import("./types.js").Asked | undefined} op @param {number} at @param {boolean} old */
export function fillBox(drawn, op, at, old) {
  drawn.group.setAttribute("visibility", op ? "visible" : "hidden");
  if (!op) return;
  const short = {...op, value: shortened(op.value), result: shortened(op.result)};
  const [told, kind, wrong = ""] = answer(short, at);
  for (const [text, says] of [[drawn.said, asked(short)], [drawn.told, told], [drawn.wrong, wrong]]) {
    if (text.textContent !== says) text.textContent = says;
  }
  drawn.said.classList.toggle("long", asked(op).length > 14);
  drawn.box.setAttribute("height", wrong ? "70" : "50");
  drawn.group.setAttribute("class", `client ${kind}${old ? " old" : ""}`);
}

export class Ring {
  /** @param {import("./types.js").Shown} shown @param {import("./types.js").Store} store */
  constructor(shown, store) {
    this.names = store.animation.names;
    this.count = this.names.length;
    this.large = this.count <= 5 ? 1.3 : 1; // The scale of the clients' boxes.
    this.radius = this.count <= 5 ? 57 : this.count <= 9 ? 34 : this.count <= 16 ? 22 : 16;
    this.spread = this.count <= 5 ? 162 : 174;
    this.small = this.radius < 30; // The value is then drawn outside the node.
    this.svg = draw("svg", {class: `ring ${this.count > 9 ? "many" : ""} ${this.count <= 5 ? "few" : ""}`, role: "group",
      "aria-label": `${store.title}: ${this.count} machines`});
    const fit = () => this.svg.classList.toggle("narrow", PHONE.matches || innerWidth / shown.stores.length < NARROW);
    addEventListener("resize", fit);
    fit();
    this.layers = Object.fromEntries(["sides", "links", "messages", "nodes", "clients", "stroke"].map((name) => {
      const layer = draw("g", {class: name});
      this.svg.append(layer);
      return [name, layer];
    }));
    this._links();
    this._nodes();
    this.dots = [];
    this.sides = []; // The sides of the active network partition.
    this.was = {};
    this.load(shown, store, shown.keys[0]);
  }

  /** Load another animation of the same database.
   * @param {import("./types.js").Shown} shown @param {import("./types.js").Store} store
   * @param {string} key */
  load(shown, store, key) {
    this.animation = store.animation;
    this.key = key;
    this.cast = castOf(writtenValues(shown));
    this.was = {};
    this._frame();
    this.idle = this._idle(this.animation);
    this.flight = Math.max(0, ...this.animation.messages.map(([sent, arrived]) =>
      arrived === null || arrived - sent > 1e6 ? 0 : arrived - sent));
    this.stuck = new Map(); // The dropped or delayed messages of each directed link.
    for (const message of this.animation.messages) {
      const [sent, arrived, src, dst] = message, way = src * this.count + dst;
      if (arrived !== null && arrived - sent <= 1e6) continue;
      if (this.stuck.has(way)) this.stuck.get(way).push(message);
      else this.stuck.set(way, [message]);
    }
  }

  /** Fit the drawing's frame around the nodes and the clients' boxes. Named clients stand in stacks,
   * which need more height than one or two nodes. */
  _frame() {
    const nodes = this.names.map((_, node) => node), room = this.radius + MARGIN;
    const xs = nodes.flatMap((node) => [this.beside(node)[0], this.beside(node)[0] + BOX * this.large, this.at(node)[0] + room]);
    const stack = Math.min(HEIGHT, STACKED * this.large * this.animation.people.length);
    const high = Math.max(stack, ...nodes.map((node) => 2 * (Math.abs(this.at(node)[1] - HEIGHT / 2) + room)));
    const left = Math.min(...xs) - 4;
    this.top = (HEIGHT - high) / 2;
    this.bottom = this.top + high;
    this.svg.setAttribute("viewBox", `${left} ${this.top} ${Math.max(...xs) + 4 - left} ${high}`);
  }

  /** Return the links, as pairs of nodes, that are nearest to a tap at [x, y] and within its reach.
   * There are several only where links cross. */
  linksAt([x, y]) {
    const links = [...this.links.keys()].map((pair) => {
      const ends = [Math.floor(pair / this.count), pair % this.count], [[x1, y1], [x2, y2]] = ends.map((node) => this.at(node));
      const [dx, dy] = [x2 - x1, y2 - y1], way = Math.max(0, Math.min(1, ((x - x1) * dx + (y - y1) * dy) / (dx * dx + dy * dy)));
      return {ends, away: Math.hypot(x1 + way * dx - x, y1 + way * dy - y)};
    });
    const limit = Math.min(REACH, ...links.map(({away}) => away + TIE));
    return links.filter(({away}) => away < limit).map(({ends}) => ends);
  }

  /** Return the [x, y] position of a node. */
  at(node, far = 1) {
    const angle = Math.PI + (2 * Math.PI * node) / this.count;
    return [WIDTH / 2 + this.spread * far * Math.cos(angle), HEIGHT / 2 + this.spread * far * Math.sin(angle)];
  }

  _links() {
    this.links = new Map();
    for (let a = 0; a < this.count; a += 1) {
      for (let b = a + 1; b < this.count; b += 1) {
        const [[x1, y1], [x2, y2]] = [this.at(a), this.at(b)];
        const link = draw("line", {x1, y1, x2, y2, class: "link"});
        const near = draw("line", {x1, y1, x2, y2, class: "near", "data-link": [a, b]});
        this.layers.links.append(link, near);
        this.links.set(a * this.count + b, link);
      }
    }
  }

  _nodes() {
    this.nodes = this.names.map((name, node) => {
      const [x, y] = this.at(node);
      const group = draw("g", {class: "node", transform: `translate(${x} ${y})`, tabindex: 0, role: "button", "data-node": node});
      const disc = draw("circle", {r: this.radius, class: "disc"}), star = this._star();
      const out = (this.radius + 14) / this.spread;
      const called = draw("text", {class: "name", y: this.small ? 5 : -this.radius * 0.38}, name);
      const value = draw("text", {class: "value", x: this.small ? (x - WIDTH / 2) * out : 0,
        y: this.small ? (y - HEIGHT / 2) * out + 5 : this.radius * 0.2});
      const role = draw("text", {class: "role", y: this.radius * 0.62});
      const title = draw("title");
      // The spaces separate the words for screen readers.
      group.append(title, " ", disc, called, " ", value, " ", role, " ", star);
      this.layers.nodes.append(group);
      return {group, disc, value, role, title, star};
    });
    this.clients = this.names.map((name, node) => {
      const drawn = clientBox(), [x, y] = this.beside(node);
      drawn.group.setAttribute("transform", `translate(${x} ${y - 25 * this.large}) scale(${this.large})`);
      this.layers.clients.append(drawn.group);
      return drawn;
    });
  }

  /** Create the star that marks a leader, on the rim of the node. */
  _star() {
    const [x, y] = [this.radius * 0.86, -this.radius * 0.86], size = Math.max(9, this.radius * 0.3);
    const star = draw("g", {class: "star", transform: `translate(${x} ${y}) scale(${size / 17})`, visibility: "hidden"});
    star.append(draw("circle", {r: 17}), draw("text", {y: 7}, "★"));
    return star;
  }

  /** Return the left edge of a client's box at `node`, and the y coordinate of its middle. */
  beside(node) {
    const [x, y] = this.at(node), side = x < WIDTH / 2 - 5 ? -1 : 1, gap = this.small ? 34 : 14;
    return [x + side * (this.radius + gap) - (side < 0 ? BOX * this.large : 0), y];
  }

  /** Draw the database at time `at`. `before` is the time of the previous frame. */
  show(at, before) {
    this._showSides(at);
    const led = leadersAt(this.animation, at).length > 0;
    for (let node = 0; node < this.count; node += 1) this._showNode(node, at, led);
    this._showClients(at);
    this._showMessages(at, before);
  }

  _showSides(at) {
    const cuts = this.animation.faults.filter((fault) => fault.kind === "partition" && fault.at <= at && (fault.until === null || at < fault.until));
    this.cutSince = new Map(cuts.flatMap((cut) => cut.blocked.map(([a, b]) => [a * this.count + b, cut.at])));
    const blocked = new Set(this.cutSince.keys());
    const down = this.animation.looks.map((looks) => !looks[Math.max(0, newest(looks, at))][1]);
    const now = [...blocked, ...down].join();
    if (now === this.was.blocked) return;
    this.was.blocked = now;
    const groups = this.sides = this._parts(cuts, blocked);
    for (const [pair, link] of this.links) {
      const [a, b] = [Math.floor(pair / this.count), pair % this.count];
      const ways = Number(blocked.has(pair)) + Number(blocked.has(b * this.count + a));
      // In a large cluster, the many blocked links between two outlined sides are hidden.
      const hidden = ways === 2 && this.sides.length && this.count > 5 ? "between" : "";
      link.setAttribute("class", `link ${["", "half", "cut"][ways]} ${down[a] || down[b] ? "dead" : ""} ${hidden}`);
    }
    this.layers.sides.replaceChildren();
    // The outlines of neighbouring nodes on different sides must leave a gap between them.
    const free = (this.spread * Math.sin((2 * Math.PI) / this.count) - SIDE_GAP) / 2 - this.radius - 4;
    const room = this.count <= 3 ? 30 : Math.max(0, Math.min(10, free));
    for (const wide of groups.length ? [room + 4, room] : []) {
      for (const group of groups) {
        // The outline of a single node has no length, so it needs a second point to be drawn.
        const places = this._outline(group), [x, y] = places[0];
        const points = [...places, [x + 0.1, y]].map((place) => place.join()).join(" ");
        const shape = draw("polygon", {points, "stroke-width": 2 * (this.radius + wide), class: wide > room ? "edge" : "side"});
        this.layers.sides.append(shape);
      }
    }
  }

  /** Return the corners of one side of a cut. Where the side leaves out nodes of the ring, its
   * outline goes through the centre, because a straight edge would cover those nodes.
   * @param {number[]} group */
  _outline(group) {
    const nodes = [...group].sort((a, b) => a - b);
    return nodes.flatMap((node, i) => {
      const steps = (nodes[(i + 1) % nodes.length] - node + this.count) % this.count;
      return steps > 1 && 2 * steps < this.count ? [this.at(node), [WIDTH / 2, HEIGHT / 2]] : [this.at(node)];
    });
  }

  /** Return the sides of the active network partition if it is complete, and otherwise [].
   * @param {import("./types.js").Fault[]} cuts @param {Set<number>} blocked */
  _parts(cuts, blocked) {
    const groups = cuts.length === 1 ? cuts[0].groups : [];
    const apart = groups.every((one) => groups.every((other) => one === other
      || one.every((a) => other.every((b) => blocked.has(a * this.count + b)))));
    return apart ? groups : [];
  }

  _showNode(node, at, led) {
    const looks = this.animation.looks[node];
    const place = newest(looks, at), drawn = this.nodes[node], now = `${place} ${led}`;
    if (this.was[node] === now) return;
    this.was[node] = now;
    const [, up, paused, role, holds] = looks[Math.max(place, 0)];
    const value = holds[this.key];
    const text = plain(Array.isArray(value) && value.length === 1 ? value[0] : value);
    const who = this.cast.get(text) ?? "free", edge = text === "nothing" ? "missing" : `${who}-edge`;
    drawn.disc.setAttribute("fill", up && text !== "nothing" ? `var(--${who})` : "var(--paper)");
    drawn.disc.setAttribute("stroke", `var(--${up ? edge : "missing"})`);
    drawn.disc.setAttribute("stroke-dasharray", up ? "none" : "6 6");
    drawn.group.classList.toggle("down", !up);
    drawn.value.textContent = up ? (value === undefined ? "–" : plain(shortened(value))) : "off";
    drawn.value.style.scale = this.small ? 1 : Math.min(1, (this.svg.classList.contains("narrow") ? 5 : 8) / drawn.value.textContent.length);
    const [called, meaning] = role === "follower" && !led ? ["no leader", "the one that it followed is gone"] : ROLES[role] ?? [role, ""];
    const leads = up && called === "leader";
    drawn.role.textContent = this.small || leads ? "" : paused ? "paused" : called;
    drawn.star.setAttribute("visibility", leads ? "visible" : "hidden");
    const says = `${this.names[node]}: ${up ? `holds ${plain(value)}` : "down"}${called && `, ${called}`}${meaning && ` (${meaning})`}`;
    // The accessible name contains the tooltip and the visible text, so that voice control can find the node.
    const visible = [this.names[node], drawn.value.textContent, drawn.role.textContent].filter(Boolean).join(" ");
    drawn.group.setAttribute("aria-label", `${says} ${visible}`);
    drawn.title.textContent = says;
  }

  _showClients(at) {
    const last = new Map(); // The latest operation of each node, newest first.
    for (let i = newest(this.animation.asked, at, (op) => op.at); i >= 0 && last.size < MOST_BOXES; i -= 1) {
      const op = this.animation.asked[i];
      if (!op.who && op.node !== null && !last.has(op.node)) last.set(op.node, op);
    }
    const turns = this.animation.faults.flatMap((fault) => [fault.at, fault.until ?? 0]).filter((turn) => turn <= at);
    const latest = this.animation.asked[newest(this.animation.asked, at, (op) => op.at)];
    // Operations before this time are drawn as old.
    this.newestAt = Math.max(latest?.at ?? 0, ...turns);
    this.clients.forEach((drawn, node) => {
      const op = last.get(node);
      fillBox(drawn, op, at, op?.at < this.newestAt);
    });
  }

  _showMessages(at, before) {
    const {messages} = this.animation;
    const dots = [];
    for (let i = newest(messages, at); i >= 0 && messages[i][0] >= at - this.flight; i -= 1) {
      const [sent, arrived, src, dst, label] = messages[i];
      if (arrived !== null && at < arrived && arrived - sent <= 1e6) dots.push([src, dst, (at - sent) / (arrived - sent), label, ""]);
    }
    dots.push(...this._stopped(at));
    dots.forEach((dot, i) => this._dot(i, ...dot));
    for (let i = dots.length; i < this.dots.length; i += 1) this.dots[i].group.setAttribute("visibility", "hidden");
    this._pulse(at, before);
  }

  /** Return the dots for messages that a network partition has stopped. There is one dot for each
   * link or, in a large cluster, for each pair of sides. */
  _stopped(at) {
    const flight = Math.max(this.flight, 1), links = new Map();
    for (const [way, messages] of this.stuck) {
      const [sent, arrived, src, dst, label] = messages[newest(messages, at)] ?? [];
      if (sent === undefined || (arrived !== null && arrived <= at)) continue;
      const waits = sent >= (this.cutSince.get(way) ?? Infinity);
      if (!waits && at - sent >= 4 * flight) continue;
      const side = (node) => this.sides.findIndex((group) => group.includes(node));
      const ends = this.sides.length && this.count > 5 ? this._nearest(...[side(src), side(dst)].sort()) : [src, dst];
      const between = [...ends].sort((a, b) => a - b).join();
      if (!links.has(between) || links.get(between)[0] < sent) links.set(between, [sent, ...ends, label]);
    }
    return [...links.values()].map(([sent, src, dst, label]) =>
      [src, dst, Math.min(GAP - 0.04, (at - sent) / flight / 1.2), label, "stopped"]);
  }

  /** Return the closest pair of nodes from two sides of a network partition. */
  _nearest(one, other) {
    const far = ([a, b]) => Math.hypot(this.at(a)[0] - this.at(b)[0], this.at(a)[1] - this.at(b)[1]);
    const pairs = this.sides[one].flatMap((a) => this.sides[other].map((b) => [a, b]));
    return pairs.reduce((least, pair) => (far(pair) < far(least) - 1 ? pair : least));
  }

  /** Return the labels of the messages that nodes send while no request is pending, such as
   * heartbeats. These messages are drawn without a label.
   * @param {import("./types.js").Animation} animation */
  _idle({asked, messages}) {
    const idle = new Set();
    let next = 0, ended = 0;
    for (const [sent, , , , label] of messages) {
      for (; next < asked.length && asked[next].at <= sent; next += 1) {
        ended = Math.max(ended, asked[next].ended ?? Infinity);
      }
      if (sent > ended) idle.add(label);
    }
    return idle;
  }

  _dot(i, src, dst, way, label, kind) {
    if (!this.dots[i]) {
      const group = draw("g"), text = draw("text", {y: -10}), dot = draw("circle", {r: this.radius > 30 ? 6.5 : 4});
      group.append(dot, text);
      this.layers.messages.append(group);
      this.dots[i] = {group, text};
    }
    const {group, text} = this.dots[i];
    const [[x1, y1], [x2, y2]] = [this.at(src), this.at(dst)];
    const far = Math.hypot(x2 - x1, y2 - y1) || 1;
    const [dx, dy] = [(x2 - x1) / far, (y2 - y1) / far];
    const reach = far - 2 * this.radius;
    const along = this.radius + reach * way;
    group.setAttribute("transform", `translate(${x1 + dx * along - dy * 7} ${y1 + dy * along + dx * 7})`);
    group.setAttribute("visibility", "visible");
    group.setAttribute("class", `message ${kind}`);
    const said = this.count <= 5 && !this.idle.has(label) ? label : "";
    if (text.textContent !== said) text.textContent = said;
  }

  /** Highlight the links on which a message was sent since the previous frame. */
  _pulse(at, before) {
    const {messages} = this.animation;
    const busy = new Set();
    if (before !== undefined && before < at) {
      for (let i = newest(messages, at); i >= 0 && messages[i][0] > before; i -= 1) {
        const [, , src, dst] = messages[i];
        busy.add(Math.min(src, dst) * this.count + Math.max(src, dst));
      }
    }
    for (const [pair, link] of this.links) link.classList.toggle("busy", busy.has(pair));
  }
}

/** Return the running nodes that consider themselves the leader at time `at`.
 * @param {import("./types.js").Animation} animation @param {number} at */
export const leadersAt = ({looks}, at) => looks.flatMap((own, node) => {
  const [, up, , role] = own[Math.max(0, newest(own, at))];
  return up && ROLES[role]?.[0] === "leader" ? [node] : [];
});

/** Return [time, node] for the first node that becomes a leader between `from` and `to` while
 * another node still leads (split brain), or undefined.
 * @param {import("./types.js").Animation} animation @param {number} from @param {number} to */
export const takeover = (animation, from, to) => animation.looks.flatMap((own, node) => own
  .filter(([at, , , role], i) => from < at && at < to && ROLES[role]?.[0] === "leader" && own[i - 1]?.[3] !== role && leadersAt(animation, at).length > 1)
  .map(([at]) => [at, node])).sort(([a], [b]) => a - b)[0];

/** Return whether a request got a valid response, which includes a failed condition.
 * @param {import("./types.js").Asked} op */
export const isAnswered = ({type, no}) => type === "ok" || Boolean(no);

/** Return whether an operation writes a value, conditionally or not. */
export const writes = ({effect}) => effect === "write" || effect === "add";

/** Return whether an operation is a read or a poll. @param {import("./types.js").Asked} op */
export const reads = ({effect = "read"}) => effect === "read";

/** Return the value that an operation writes. @param {import("./types.js").Asked} op */
export const wrote = ({value, value_index}) => (value_index === undefined ? value : value[value_index]);

/** Return the distinct values that clients wrote, in the order of their first write.
 * @param {import("./types.js").Shown} shown */
export function writtenValues(shown) {
  const ops = shown.stores[0].animation.asked.filter((op) => op.f !== "increment" && op.value !== undefined && op.value !== null);
  return [...new Set(ops.map((op) => plain(wrote(op))))];
}
