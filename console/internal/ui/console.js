// Behaviour that all pages share. A page asks for it with attributes:
//
//   data-live              on an element with an id: a refresh replaces it with the server's current version
//   data-poll="SECONDS"    on any element: the page refreshes at this interval
//   data-confirm="TEXT"    on a form: asks before it is submitted
//   data-copy="ID"         on a button: copies the text of the element with this id
//   data-posted            on the body: the page answers a form
//   class="stacked"        on a table: a narrow screen shows each cell under its column's heading
//
// The event "console:refresh" on the document starts one refresh.
"use strict";
{
  const refreshTimeout = 45_000; // longer than any admin call
  const staleAfter = 8_000;
  const copyTime = 10_000; // how long selected text is left alone
  const stale = document.getElementById("stale");
  const polling = document.querySelector("[data-poll]");
  let updated = new Date();
  let selectedAt = 0;
  let newest = 0; // numbers the refreshes, so that a slow one cannot overwrite a later one

  const markStale = (reason, nodeFailed = true) => {
    document.getElementById("peers").hidden = !nodeFailed;
    stale.firstElementChild.textContent = `${reason} This page shows the state at ${updated.toISOString().slice(11, 19)} UTC.`;
    stale.hidden = false;
    document.body.classList.add("stale");
  };

  const labelCells = (page) => {
    for (const cell of page.querySelectorAll(".stacked tbody td")) {
      cell.dataset.label = cell.closest("table").rows[0].cells[cell.cellIndex].textContent;
    }
  };

  const replace = (old, fresh) => {
    for (const details of old.querySelectorAll("details[id]")) {
      fresh.querySelector(`#${CSS.escape(details.id)}`)?.toggleAttribute("open", details.open);
    }
    const checked = new Set([...old.querySelectorAll("input[name]:checked")].map((box) => box.value));
    for (const box of fresh.querySelectorAll("input[name][type=checkbox]")) box.checked = checked.has(box.value);
    const selection = getSelection();
    const copying = !selection.isCollapsed && old.contains(selection.anchorNode) && Date.now() - selectedAt < copyTime;
    if (copying || old.isEqualNode(fresh)) return;
    const controls = (root) => [...root.querySelectorAll("a, button, input, summary, .scroll")]; // a box that scrolls takes the focus too
    const focused = controls(old).indexOf(document.activeElement);
    const scrolled = [...old.querySelectorAll(".scroll")].map((box) => [box.scrollLeft, box.scrollTop]);
    old.replaceWith(fresh);
    controls(fresh)[focused]?.focus({ preventScroll: true });
    fresh.querySelectorAll(".scroll").forEach((box, i) => box.scrollTo(...(scrolled[i] ?? [0, 0])));
  };

  const refresh = async () => {
    const number = ++newest;
    const slow = setTimeout(markStale, staleAfter, "The node is slow to respond.");
    try {
      const response = await fetch(location.href, { headers: { "X-Console-Refresh": "1" }, signal: AbortSignal.timeout(refreshTimeout) });
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      if (number !== newest) return;
      if (response.status === 401 && polling) return location.reload(); // leads to the sign-in page
      // A reload would discard the page's own state, such as the list of failed uploads.
      if (response.status === 401) return markStale("Your session has ended. Sign in again in another tab, and then continue here.", false);
      if (!response.ok) return markStale(`The update failed: ${page.getElementById("problem")?.textContent.replace(/\.$/, "") ?? response.status}.`, response.status >= 500);
      labelCells(page);
      for (const old of document.querySelectorAll("[data-live]")) {
        const fresh = page.getElementById(old.id);
        if (fresh) replace(old, fresh);
      }
      updated = new Date();
      stale.hidden = true;
      document.body.classList.remove("stale");
    } catch {
      markStale("This node does not respond.");
    } finally {
      clearTimeout(slow);
    }
  };

  const poll = async (seconds) => {
    for (;;) {
      await new Promise((resolve) => setTimeout(resolve, seconds * 1000));
      if (!document.hidden) await refresh();
    }
  };

  // Back and Reload then lead to the form's page. The browser would show an error, or send the form again.
  if ("posted" in document.body.dataset && document.referrer.startsWith(`${location.origin}/`)) history.replaceState(null, "", document.referrer);
  labelCells(document);
  if (polling) poll(Number(polling.dataset.poll));
  document.addEventListener("console:refresh", refresh);
  document.addEventListener("selectionchange", () => { selectedAt = Date.now(); });

  document.addEventListener("submit", (event) => {
    const question = event.target.dataset.confirm;
    if (question && !confirm(question)) event.preventDefault();
  });

  document.addEventListener("click", async (event) => {
    const button = event.target.closest("[data-copy]");
    if (!button) return;
    const source = document.getElementById(button.dataset.copy);
    getSelection().selectAllChildren(source);
    try {
      await navigator.clipboard.writeText(source.textContent);
      button.textContent = "Copied";
      getSelection().removeAllRanges();
    } catch {
      button.textContent = "Press Ctrl-C"; // the clipboard needs HTTPS or localhost
    }
  });
}
