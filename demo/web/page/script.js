// The page renders the server's state and sends the player's actions. It contains no game logic.

const $ = selector => document.querySelector(selector);
const chips = count => count.toLocaleString("en") + (count === 1 ? " chip" : " chips");
const sleep = time => new Promise(done => setTimeout(done, time));

let latest; // latest state from the server
let onUpdate; // called after each change
let action = ""; // the most recent action, while it is in flight
let completed = Promise.resolve(); // resolves when the most recent action completes

// ---- server communication

// silence is how long the page waits for an event, in milliseconds. The server sends one every second.
const silence = 3000;

// Any server can stream the events. If it crashes, the browser reconnects to another one. The connection to a frozen
// server reports no error, so the page also reconnects after a silence.
function follow() {
	const stream = new EventSource("events");
	let timer;
	const reconnect = () => {
		clearTimeout(timer);
		stream.close();
		$("#stale").textContent = "This page is out of date. Reconnecting…";
		setTimeout(follow, 300);
	};
	const wait = () => {
		clearTimeout(timer);
		timer = setTimeout(reconnect, silence);
	};
	stream.onmessage = event => {
		wait();
		$("#stale").textContent = "";
		latest = JSON.parse(event.data);
		for (const table of latest.tables) table.seats ??= [];
		render();
		onUpdate();
	};
	stream.addEventListener("heartbeat", wait);
	stream.onerror = () => {
		if (stream.readyState === EventSource.CLOSED) reconnect(); // no server was available
	};
	wait();
}

// send retries a request until a server responds. Actions carry an ID, so retries are idempotent.
async function send(method, path, body) {
	const slow = setTimeout(() => $("#offline").textContent = "The casino is not responding. Retrying…", 1500);
	try {
		for (let wait = 50; ; wait = Math.min(2 * wait, 1000)) {
			try {
				const response = await fetch(path, {method, body, signal: AbortSignal.timeout(5000)});
				if (response.status < 500) return response;
			} catch { /* the server is down; retry */ }
			await sleep(wait);
		}
	} finally {
		clearTimeout(slow);
		$("#offline").textContent = "";
	}
}

// act sends actions sequentially. It ignores one that is still in flight.
function act(what) {
	const form = new URLSearchParams(what).toString();
	if (form !== action) completed = completed.then(async () => {
		const oid = Date.now().toString(36) + Math.random().toString(36).slice(2);
		const response = await send("POST", "play", new URLSearchParams({...what, oid}));
		if (action === form) action = "";
		if (response.status === 401) location.reload();
		if (!response.ok) $("#status").textContent = await response.text();
		showSession();
	});
	action = form;
	return completed;
}

// ---- cards

const names = {A: "ace", J: "jack", Q: "queen", K: "king", "♠": "spades", "♥": "hearts", "♦": "diamonds", "♣": "clubs"};

// Pip positions for the cards 2 to 10, as column (0 to 2) and height (0 to 1).
const pips = {
	2: "1,0 1,1", 3: "1,0 1,.5 1,1", 4: "0,0 2,0 0,1 2,1", 5: "0,0 2,0 1,.5 0,1 2,1", 6: "0,0 2,0 0,.5 2,.5 0,1 2,1",
	7: "0,0 2,0 1,.25 0,.5 2,.5 0,1 2,1", 8: "0,0 2,0 1,.25 0,.5 2,.5 1,.75 0,1 2,1",
	9: "0,0 2,0 0,.33 2,.33 1,.5 0,.67 2,.67 0,1 2,1", 10: "0,0 2,0 1,.17 0,.33 2,.33 0,.67 2,.67 1,.83 0,1 2,1",
};

// draw renders a card as an image. It avoids fonts, which vary between systems.
function draw(card) {
	const suit = card.at(-1), rank = card.slice(0, -1);
	const symbol = (x, y, size, turned) => `<use href="#${suit}" x="${x - size / 2}" y="${y - size / 2}" width="${size}" height="${size}"${turned ? ` transform="rotate(180 ${x} ${y})"` : ""}/>`;
	const corner = `<text x="13" y="23" textLength="${rank.length * 9 + 2}" lengthAdjust="spacingAndGlyphs">${rank}</text>${symbol(13, 34, 12)}`;
	let middle;
	if (pips[rank]) {
		middle = pips[rank].split(" ").map(at => at.split(",").map(Number)).map(([x, y]) => symbol(34 + 16 * x, 25 + 90 * y, 17, y > .5)).join("");
	} else if (rank === "A") {
		middle = symbol(50, 70, 48);
	} else {
		middle = `<rect x="25" y="20" width="50" height="100" rx="4"/><text class="face" x="50" y="84">${rank}</text>${symbol(50, 34, 16)}${symbol(50, 106, 16, true)}`;
	}
	const picture = document.createElement("div");
	picture.className = "card" + ("♥♦".includes(suit) ? " red" : "");
	picture.dataset.card = card;
	picture.setAttribute("role", "img");
	picture.setAttribute("aria-label", `${names[rank] ?? rank} of ${names[suit]}`);
	picture.innerHTML = `<svg viewBox="0 0 100 140" aria-hidden="true">${corner}<g transform="rotate(180 50 70)">${corner}</g>${middle}</svg>`;
	return picture;
}

// ---- rendering

// list syncs parent's children with items. It reuses unchanged children, so only new cards animate and focus is
// preserved.
function list(parent, items, create, update = () => {}) {
	while (parent.children.length > items.length) parent.lastElementChild.remove();
	items.forEach((item, i) => {
		if (!parent.children[i]) parent.append(create(item));
		update(parent.children[i], item, i);
	});
}

// enable turns a button on or off. It keeps its place, or the second click of a double click would hit its neighbor. It
// also keeps the keyboard's focus, which the attribute "disabled" would take away.
function enable(button, on) {
	button.ariaDisabled = !on;
	button.tabIndex = on ? 0 : -1;
}

const copy = id => () => $(id).content.firstElementChild.cloneNode(true);

const showCards = (element, cards) => list(element, cards, draw, (old, card) => old.dataset.card === card || old.replaceWith(draw(card)));

function showHand(element, hand) {
	const cards = hand.cards ?? [];
	showCards(element.querySelector(".cards"), cards);
	element.querySelector(".total").textContent = cards.length ? hand.total : "";
	element.dataset.result = hand.total > 21 ? "lose" : hand.result ?? "";
}

const results = {blackjack: "Blackjack!", win: "wins", push: "push", lose: "loses"};

function showSeat(element, seat, table) {
	const hands = seat.hands?.length ? seat.hands : [{}];
	list(element.querySelector(".hands"), hands, copy("#hand"), (hand, value, i) => {
		showHand(hand, value);
		hand.classList.toggle("turn", table.turn?.player === seat.player && table.turn.hand === i);
		if (value.result) hand.querySelector(".total").textContent += " · " + results[value.result];
	});
	const me = seat.player === latest.player;
	element.classList.toggle("me", me);
	element.classList.toggle("turn", table.turn?.player === seat.player);
	element.querySelector("span").textContent = me ? "You" : seat.name;
	const bet = seat.bet || hands.reduce((sum, hand) => sum + (hand.result ? 0 : hand.bet ?? 0), 0);
	element.querySelector("b").textContent = bet || "";
	element.querySelector("b").setAttribute("aria-label", bet ? `bets ${bet}` : "");
}

// say returns the status message shown on the table and announced by screen readers.
function say(table, seat) {
	const dealer = table.dealer.total, turn = table.turn;
	if (turn?.player === latest.player) {
		const which = seat.hands.length > 1 ? [", first hand", ", second hand"][turn.hand] : "";
		return `Your turn${which}: ${seat.hands[turn.hand].total} against the dealer’s ${dealer}`;
	}
	if (turn) return `${table.seats.find(other => other.player === turn.player)?.name} is playing`;
	if (seat?.bet) return table.seats.length > 1 ? "Waiting for the other bets" : `You bet ${seat.bet}`;
	const played = seat?.hands?.filter(hand => hand.result) ?? [];
	if (played.length) {
		const won = played.reduce((sum, hand) => sum + hand.paid - hand.bet, 0);
		const natural = played.some(hand => hand.result === "blackjack") ? "Blackjack! " : "";
		const result = won > 0 ? `You win ${chips(won)}` : won < 0 ? `You lose ${chips(-won)}` : "You break even";
		return `${natural}The dealer has ${dealer}${dealer > 21 ? " and busts" : ""}. ${result}`;
	}
	return seat ? "Place your bet" : table.seats.length >= 5 ? "All seats are taken. You can watch" : "Take a seat to play";
}

// here returns the table in the address. A mistyped one leads to the lobby.
const here = () => latest?.tables.find(table => location.hash === "#" + encodeURIComponent(table.name))?.name ?? "";

function render() {
	if (!latest) return;
	const focused = document.activeElement;
	$("#you").hidden = false;
	$("#name").textContent = latest.name;
	$("#hint").hidden = !latest.demo;
	$("#purse").textContent = chips(latest.chips);
	const table = latest.tables.find(table => table.name === here());
	$("#lobby").hidden = !!table;
	$("#table").hidden = !table;
	list($("#tables"), latest.tables, () => {
		const item = document.createElement("li");
		item.innerHTML = `<a><div class="cards" aria-hidden="true"></div><strong></strong><span></span></a>`;
		return item;
	}, (item, table) => {
		const link = item.firstChild, players = table.seats.map(seat => seat.player === latest.player ? "you" : seat.name);
		showCards(link.firstChild, table.dealer.cards?.length ? table.dealer.cards : ["A♠", "J♥"]);
		link.href = "#" + encodeURIComponent(table.name);
		link.dataset.table = table.name;
		link.querySelector("strong").textContent = table.name;
		link.lastChild.textContent = players.length ? players.join(", ") : "No players yet";
	});
	if (table) showTable(table);
	showServers(table);
	if (focused?.closest("[hidden]")) $(table ? "#table" : "#lobby").focus({preventScroll: true});
}

function showTable(table) {
	const seat = table.seats.find(seat => seat.player === latest.player && !seat.left);
	$("#table-title").textContent = table.name;
	list($("#dealer"), [table.dealer], copy("#hand"), showHand);
	list($("#seats"), table.seats, copy("#seat"), (element, seat) => showSeat(element, seat, table));
	const status = say(table, seat);
	if ($("#status").textContent !== status) $("#status").textContent = status;
	showClock(table);

	const turn = table.turn?.player === latest.player ? table.turn : {moves: []};
	const purse = latest.chips + (seat?.bet ?? 0), open = seat && !table.turn;
	const canMatchBet = latest.chips >= seat?.hands?.[turn.hand]?.bet;
	const allowed = {
		deal: open && seat.bet > 0 && !seat.ready,
		hit: turn.moves.includes("hit"), stand: turn.moves.includes("stand"),
		double: turn.moves.includes("double") && canMatchBet, split: turn.moves.includes("split") && canMatchBet,
	};
	for (const [move, yes] of Object.entries(allowed)) enable($(`[data-do=${move}]`), yes);
	for (const chip of document.querySelectorAll(".chip")) {
		enable(chip, open && purse >= chip.dataset.bet);
		chip.ariaPressed = seat?.bet == chip.dataset.bet;
	}
	$("[data-do=join]").hidden = !!seat || table.seats.length >= 5;
	$("[data-do=refill]").hidden = !open || purse >= 10;
}

// showClock shows the last 20 seconds before the table's deadline.
function showClock(table) {
	const waits = table.turn || table.seats.some(seat => seat.bet);
	const left = waits ? new Date(table.until) - new Date(latest.now) : 0;
	const bar = $("#clock i");
	if (bar.dataset.until === table.until + waits) return;
	bar.dataset.until = table.until + waits;
	bar.getAnimations().forEach(animation => animation.cancel());
	const duration = Math.min(left, 20000);
	if (left > 0) bar.animate([{width: `${duration / 200}%`}, {width: 0}], {duration, delay: left - duration});
}

// ---- server controls

const servers = new Map(); // name → whether it is running
let killing = false;

function showServers(table) {
	const last = table?.dealtBy;
	$("#dealt").innerHTML = last ? "Server <strong></strong> dealt the last card." : "Server <strong></strong> sends you the tables.";
	$("#dealt strong").textContent = last || latest.server;
	if (!latest.demo) return;
	$("#plug").hidden = false;
	list($("#servers"), [...servers.keys()], () => document.createElement("li"), (item, name) => {
		item.textContent = name;
		item.className = servers.get(name) ? "up" : "down";
		item.setAttribute("aria-label", `${name} ${servers.get(name) ? "is running" : "is down"}`);
		item.classList.toggle("dealt", name === last);
	});
	const victim = servers.get(last) ? last : latest.server;
	$("#kill").dataset.name = victim;
	$("#kill").textContent = `Pull the plug on ${victim}`;
	enable($("#kill"), !killing && [...servers.values()].filter(Boolean).length > 1);
}

async function countServers() {
	const running = (await (await send("GET", "nodes")).json()).map(node => node.name);
	for (const name of servers.keys()) servers.set(name, false);
	for (const name of running) servers.set(name, true);
	render();
}

async function countChips() {
	const sum = await (await send("GET", "chips")).json();
	const rows = {"Held by players": sum.players, "Bets on tables": sum.bets, "Won by the house": sum.house, "Total issued": sum.issued};
	$("#ledger").innerHTML = Object.entries(rows).map(([what, count]) => `<dt>${what}</dt><dd>${count.toLocaleString("en")}</dd>`).join("");
	const missing = sum.issued - sum.players - sum.bets - sum.house;
	$("#missing").textContent = missing ? `${chips(missing)} are missing!` : "No chips are missing.";
	return missing ? `${chips(missing)} are missing!` : `All ${chips(sum.issued)} are accounted for.`;
}

const hues = [120, 150, 250, 85, 310, 200]; // no red, which means down

// showServer labels an element with a server's name, in that server's color.
function showServer(element, name) {
	element.textContent = name;
	element.className = name && (servers.get(name) === false ? "server down" : "server");
	element.style.setProperty("--hue", hues[(Number(name.slice(1)) || 0) % hues.length]);
}

async function showSession() {
	const session = await (await send("GET", "session")).json(), moves = session.moves ?? [];
	const next = moves.length ? "Your moves, and the servers that saved them:" : "Your moves will be saved here.";
	$("#login").textContent = session.user ? `Server ${session.server} knows you as ${session.user}. ${next}` : "Your session has ended. Reload the page to start a new one.";
	$("#inspect").hidden = !latest.demo || !session.user;
	$("#inspect").href = "console?session=" + session.id;
	list($("#moves"), moves, copy("#move"), (item, move) => {
		item.firstChild.textContent = move.action;
		showServer(item.lastChild, move.server);
	});
}

const balancers = {"sticky": "Sticky balancer", "non-sticky": "Non-sticky balancer", "proxy": "Caching proxy"};

async function showVisitors() {
	const groups = await (await send("GET", "visitors")).json();
	const sum = field => groups.reduce((total, group) => total + group[field], 0);
	$("#visitors").hidden = !sum("requests");
	list($("#groups"), groups, copy("#group"), (element, group) => {
		element.firstChild.textContent = balancers[group.name];
		list(element.lastChild, group.nodes, () => document.createElement("li"), showServer);
	});
	$("#lost").textContent = sum("lost") ? `Sessions lost, or ended by you: ${sum("lost")}` : "No login or cart was lost.";
	$("#requests").textContent = `${sum("requests").toLocaleString("en")} requests, ${sum("retries").toLocaleString("en")} retried`;
	showBalancer(groups);
}

// showBalancer offers the other balancer. Cookies ignore ports, so the session comes along.
function showBalancer(groups) {
	const port = name => new URL(groups.find(group => group.name === name).url).port;
	const sticky = location.port === port("sticky"), other = sticky ? "non-sticky" : "sticky";
	const link = $("#balancer a");
	$("#balancer").hidden = !sticky && location.port !== port("non-sticky");
	$("#balancer span").textContent = sticky ? "You stay on one server until it fails." : "Each of your requests may reach another server.";
	link.textContent = `Switch to the ${other} balancer`;
	link.href = location.href;
	link.port = port(other);
}

let audited; // the tables at the last audit of the chips, which reads every player from the store

// lookAround polls for state that has no events, such as servers killed by other visitors.
async function lookAround() {
	try {
		if (document.hidden) return;
		if (latest.demo) await countServers().then(showVisitors);
		await showSession();
		const tables = JSON.stringify(latest.tables);
		if (tables !== audited) await countChips();
		audited = tables;
	} finally {
		setTimeout(lookAround, 1000);
	}
}

// Measure the pause from the kill until this page receives a change made after it.
$("#kill").onclick = async () => {
	const name = $("#kill").dataset.name, table = here();
	killing = true;
	render();
	const began = performance.now();
	await send("DELETE", "nodes/" + name); // 404 means it is already down
	servers.set(name, false);
	killing = false;
	if (latest.tables.some(t => t.name === table && t.seats.some(seat => seat.player === latest.player))) {
		const seen = new Promise(done => onUpdate = done);
		await Promise.all([seen, act({do: "join", table})]); // rejoining keeps the seat but counts as a change
	}
	const pause = (performance.now() - began) / 1000;
	$("#outcome").textContent = `${name} is down. The game resumed after ${pause.toFixed(2)} s. ${await countChips()}`;
	await countServers();
};

$("#add").onclick = async () => {
	enable($("#add"), false);
	$("#outcome").textContent = "Starting a server…";
	const response = await fetch("nodes", {method: "POST"}).catch(() => null);
	$("#outcome").textContent = response?.ok ? `${(await response.json()).name} has joined.` : "The server failed to start.";
	enable($("#add"), true);
	await countServers();
};

// ---- player actions

// A double click counts once, even if the first click has changed what is under the pointer.
document.addEventListener("click", event => {
	const control = event.target.closest("button, a");
	if (control && (event.detail > 1 || control.ariaDisabled === "true" || control.ariaPressed === "true")) {
		event.preventDefault();
		event.stopPropagation();
	}
}, {capture: true});

document.addEventListener("click", event => {
	const button = event.target.closest("[data-do]"), link = event.target.closest("#tables a");
	if (link) act({do: "join", table: link.dataset.table});
	if (!button) return;
	act({do: button.dataset.do, bet: button.dataset.bet ?? "", table: here()});
	if (button.dataset.do === "leave") location.hash = "";
});

$("#table").addEventListener("keydown", event => {
	if (event.repeat || event.ctrlKey || event.metaKey || event.altKey) return;
	$(`#controls [aria-keyshortcuts="${CSS.escape(event.key.toLowerCase())}"]`)?.click();
});

addEventListener("hashchange", () => {
	render();
	scrollTo(0, 0); // on a phone, the visitor has scrolled down to the table's link
});
onUpdate = () => { onUpdate = () => {}; lookAround(); };
follow();
