// Keeps a page up to date while it is visible, says so when it cannot, and closes its menus. Without this script, the
// user reloads the page and closes the menus.
"use strict";

(() => {
  // An open menu would cover the next focused element.
  for (const menu of document.querySelectorAll(".menu")) {
    menu.addEventListener("focusout", ({ relatedTarget: next }) => {
      if (next && !menu.contains(next)) menu.open = false;
    });
    menu.addEventListener("keydown", ({ key }) => {
      if (key !== "Escape") return;
      menu.open = false;
      menu.querySelector("summary").focus();
    });
  }

  const offline = document.getElementById("offline");
  if (!offline) return;
  // Other pages, such as a preview or the error of an action, never change.
  const main = document.querySelector("main[data-live]");

  // Whether the state is known ----------------------------------------------------------------------------------------

  // In ms. A loss shows within SILENCE_MAX of the last answer, which came before the loss.
  const BEAT = 1000;
  const SILENCE_MAX = 4000;
  const NO_SERVER = "This console's server is not responding.";
  const NO_DAEMON = "The cluster is not responding on this node.";
  let title = document.title;
  let heard = new Date();
  let isUnknown = false;
  let beatTimer = 0;
  let silenceTimer = 0;

  const titleWithoutVerdict = () => title.replace(/^[●○◐▲✖] /, "");

  const showUnknown = (reason) => {
    const since = heard.toLocaleTimeString([], { hourCycle: "h23" });
    const rest = main && !main.querySelector("#problem") ? " Below is the last known state." : "";
    const text = `The state is unknown since ${since}. ${reason}${rest}`;
    const place = document.getElementById("offline-reason");
    // A screen reader announces each change of an alert.
    if (place.textContent !== text) place.textContent = text;

    isUnknown = true;
    offline.hidden = false;
    document.body.classList.add("unknown");
    document.title = `? Unknown since ${since} – ${titleWithoutVerdict()}`;
  };

  const showKnown = () => {
    isUnknown = false;
    offline.hidden = true;
    document.body.classList.remove("unknown");
    document.title = document.hidden ? titleWithoutVerdict() : title;
  };

  const awaitAnswer = () => {
    clearTimeout(silenceTimer);
    silenceTimer = setTimeout(() => isUnknown || showUnknown(NO_SERVER), SILENCE_MAX);
  };

  const showConsoles = (consoles) => {
    const place = document.getElementById("offline-consoles");
    const shown = [...place.children].map((link) => link.getAttribute("href"));
    if (shown.join() === consoles.map(({ url }) => url).join()) return;

    const links = consoles.map(({ label, url }) => Object.assign(document.createElement("a"), { href: url, text: label }));
    place.replaceChildren(place.firstChild, ...links);
    place.hidden = links.length === 0;
  };

  const beat = async () => {
    try {
      const response = await fetch("/heartbeat", { signal: AbortSignal.timeout(SILENCE_MAX) });
      if (response.status === 401) {
        if (main) location.reload();
        else showUnknown("Your session has ended.");
      } else {
        const answer = await response.json();
        showConsoles(answer.consoles);
        if (!answer.has_daemon) showUnknown(NO_DAEMON);
        else if (isUnknown && main) await look();
        else onAnswer();
      }
    } catch {
      if (isUnknown) showUnknown(NO_SERVER);
    }
    clearTimeout(beatTimer);
    if (!document.hidden) beatTimer = setTimeout(beat, BEAT);
  };

  const onAnswer = () => {
    heard = new Date();
    showKnown();
    if (!document.hidden) awaitAnswer();
  };

  // Changing the page in place ----------------------------------------------------------------------------------------

  // Identifies a focusable element across refreshes. Several rows may link to the same page.
  const name = (part) => [
    part.getAttribute("href") ?? part.getAttribute("aria-label") ?? part.textContent,
    part.closest("tr")?.cells[0].textContent,
    part.closest("article")?.ariaLabel,
  ].join();

  // What finds a node again after others have come or gone before it.
  const key = (node) => node.id || (node.localName === "details" && node.firstElementChild.textContent);

  // A link or button never turns into another one, which the user might then press.
  const isSame = (old, next) =>
    old.nodeName === next.nodeName && key(old) === key(next) && (!old.matches?.("a, button") || name(old) === name(next));

  const update = (old, next) => {
    if (old.nodeType !== Node.ELEMENT_NODE) {
      if (old.nodeValue !== next.nodeValue) old.nodeValue = next.nodeValue;
      return;
    }
    const isField = old.matches("select, textarea, input:not([type=hidden])");
    if (isField && old === document.activeElement) return;
    // A second click has to send the same confirmation as the first.
    if (old.matches("input[name=confirmation]")) return;
    if (old.localName === "details") next.open = old.open;
    if (old.isEqualNode(next)) return;

    const chosen = old.value;
    for (const attribute of old.getAttributeNames()) {
      if (!next.hasAttribute(attribute)) old.removeAttribute(attribute);
    }
    for (const { name, value } of next.attributes) {
      if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    }
    updateChildren(old, next);
    if (old.localName === "select") old.selectedIndex = Math.max(0, [...old.options].findIndex(({ value }) => value === chosen));
  };

  // Never moves a node, because that would take its focus.
  const updateChildren = (parent, fresh) => {
    let cursor = parent.firstChild;
    const removeUpTo = (end) => {
      while (cursor !== end) {
        const gone = cursor;
        cursor = gone.nextSibling;
        gone.remove();
      }
    };

    for (const next of [...fresh.childNodes]) {
      let old = cursor;
      while (old && key(next) && !isSame(old, next)) old = old.nextSibling;
      if (old && isSame(old, next)) {
        removeUpTo(old);
        update(old, next);
        cursor = old.nextSibling;
      } else {
        parent.insertBefore(next, cursor);
      }
    }
    removeUpTo(null);
  };

  const renew = (fresh) => {
    const focus = document.activeElement;
    const wanted = name(focus);
    updateChildren(main, fresh);
    if (focus.isConnected) return;
    [...main.querySelectorAll(focus.localName)].find((part) => name(part) === wanted)?.focus({ preventScroll: true });
  };

  // Following the cluster ---------------------------------------------------------------------------------------------

  // Polling intervals in ms, with and without an open event stream.
  const WITH_EVENTS = 15000;
  const WITHOUT = 3000;
  let events = null;
  let timer = 0;
  let looking = false;
  let again = false;
  let soon = false;

  const look = async () => {
    clearTimeout(timer);
    soon = false;
    if (looking) { again = true; return; }
    looking = true;
    again = false;
    try {
      const response = await fetch(location.href, { signal: AbortSignal.timeout(30000) });
      // The session has ended, and this is the login form.
      if (response.redirected) { location.reload(); return; }
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      const fresh = page.querySelector("main");
      // An error page has tried again, and has got a page that must not change any more, such as a preview.
      if (response.ok && !fresh.hasAttribute("data-live")) { location.reload(); return; }
      renew(fresh);
      title = page.title;
      if (response.status < 500) onAnswer();
      else if (!isUnknown) document.title = title;
    } catch {
      if (!isUnknown) showUnknown(NO_SERVER);
    }
    looking = false;
    if (document.hidden) return;
    const pause = again ? 300 : events?.readyState === EventSource.OPEN ? WITH_EVENTS : WITHOUT;
    timer = setTimeout(look, pause);
  };

  const follow = () => {
    events = new EventSource("/api/v1/events");
    // Events come in bursts, which must not postpone the refresh indefinitely.
    events.onmessage = () => {
      if (soon) return;
      soon = true;
      clearTimeout(timer);
      timer = setTimeout(look, 200);
    };
    timer = setTimeout(look, WITHOUT);
  };

  const start = () => {
    awaitAnswer();
    beatTimer = setTimeout(beat, BEAT);
    if (main) follow();
  };

  // A hidden page sends no requests, so its tab shows no verdict.
  document.addEventListener("visibilitychange", () => {
    [timer, beatTimer, silenceTimer].forEach(clearTimeout);
    events?.close();
    if (document.hidden) {
      if (!isUnknown) document.title = titleWithoutVerdict();
      return;
    }
    start();
    if (main) look();
  });
  if (document.hidden) document.title = titleWithoutVerdict();
  else start();
})();
