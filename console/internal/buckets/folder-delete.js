// Deletes a folder by posting one step after another. Each answer holds the form for the next.
// The steps are not in the browser's history, so going back or reloading deletes nothing.
"use strict";
{
  const main = document.querySelector("main");
  const form = () => document.getElementById("deletion");
  let stopped = false;

  const showProblem = (text) => {
    document.getElementById("problem")?.remove();
    if (text) main.prepend(Object.assign(document.createElement("p"), { id: "problem", className: "alert bad", role: "alert", textContent: text }));
  };

  // step reports whether another step should follow.
  const step = async () => {
    const response = await fetch(form().action, { method: "POST", body: new URLSearchParams(new FormData(form())) });
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    const next = page.getElementById("deletion");
    if (response.redirected) showProblem("Your session has ended, so deleting has stopped. Reload the page to sign in.");
    else showProblem(page.getElementById("problem")?.textContent ?? (next ? "" : `Deleting has stopped with HTTP status ${response.status}.`));
    if (!next) return false;
    const focused = document.activeElement.id;
    form().replaceWith(next);
    if (focused) document.getElementById(focused)?.focus();
    return "unfinished" in next.dataset;
  };

  main.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (main.classList.contains("deleting")) return;
    main.classList.add("deleting");
    stopped = false;
    try {
      while ((await step()) && !stopped);
    } catch {
      showProblem("This node does not respond. More may have been deleted than this page shows.");
    }
    main.classList.remove("deleting");
  });

  // A step may replace the button between the press and the release, and then there is no click.
  for (const type of ["pointerdown", "click"]) {
    main.addEventListener(type, ({ target }) => {
      if (target.id !== "stop") return;
      stopped = true;
      target.textContent = "Stopping…";
    });
  }
  addEventListener("pagehide", () => { stopped = true; });
}
