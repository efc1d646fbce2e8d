// The listings of objects and uploads. The selection's listener is on the document, because a refresh replaces the table.
"use strict";
{
  const boxes = () => [...document.querySelectorAll("input[form=selection]")];

  const update = () => {
    const all = document.getElementById("select-all");
    if (!all) return;
    const selected = boxes().filter((box) => box.checked).length;
    all.checked = selected === boxes().length;
    all.indeterminate = selected > 0 && !all.checked;
    document.querySelector("#selection button").disabled = selected === 0;
    document.getElementById("selected").textContent = selected ? ` (${selected})` : "";
  };

  document.addEventListener("change", ({ target }) => {
    if (target.id === "select-all") boxes().forEach((box) => (box.checked = target.checked));
    update();
  });
  document.getElementById("versions")?.addEventListener("keydown", (event) => {
    if (event.key !== " ") return; // a link reacts to Enter, a switch to Space too
    event.preventDefault();
    event.target.click();
  });
  update();
  new MutationObserver(update).observe(document.getElementById("objects").parentNode, { childList: true });
}
