// Keeps a page up to date while it is visible, and closes its menus. Without this script, the user does
// both manually.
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

  const main = document.querySelector("main[data-live]");
  if (!main) return;
  const offline = document.getElementById("offline");
  // Polling intervals in ms, with and without an open event stream.
  const WITH_EVENTS = 15000;
  const WITHOUT = 3000;
  let events = null;
  let timer = 0;
  let looking = false;
  let again = false;
  let soon = false;

  // Identifies a focusable element across refreshes. Several rows may link to the same page.
  const name = (part) => [
    part.getAttribute("href") ?? part.getAttribute("aria-label") ?? part.textContent,
    part.closest("tr")?.cells[0].textContent,
    part.closest("article")?.ariaLabel,
  ].join();

  // Changes only the sections that differ, to preserve the scroll position and open details.
  const replace = (fresh) => {
    const old = [...main.children];
    const next = [...fresh.children];
    if (old.length !== next.length || old.some((part, at) => part.id !== next[at].id)) {
      main.replaceChildren(...next);
      return;
    }
    next.forEach((part, at) => {
      const here = old[at];
      const open = [...here.querySelectorAll("details")].map((details) => details.open);
      part.querySelectorAll("details").forEach((details, n) => { details.open = open[n] === true; });
      // Preserve form input that has not been submitted yet.
      if (here.outerHTML === part.outerHTML || here.querySelector("form:focus-within")) return;
      here.className = part.className;
      here.hidden = part.hidden;
      here.innerHTML = part.innerHTML;
    });
  };

  const renew = (fresh) => {
    const focus = document.activeElement;
    replace(fresh);
    if (focus.isConnected) return;
    const now = [...main.querySelectorAll(focus.localName)].find((part) => name(part) === name(focus));
    now?.focus({ preventScroll: true });
  };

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
      if (fresh) {
        renew(fresh);
        document.title = page.title;
      }
      offline.hidden = true;
    } catch {
      offline.hidden = false;
    }
    looking = false;
    if (document.hidden) return;
    const pause = again ? 300 : events?.readyState === EventSource.OPEN ? WITH_EVENTS : WITHOUT;
    timer = setTimeout(look, pause);
  };

  const start = () => {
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

  // A hidden page sends no requests.
  document.addEventListener("visibilitychange", () => {
    clearTimeout(timer);
    events?.close();
    if (!document.hidden) { start(); look(); }
  });
  if (!document.hidden) start();
})();
