// Sends the form that creates a key only once. After a double click, the browser would discard the response that has the secret.
"use strict";
document.getElementById("new")?.addEventListener("submit", (event) => {
  const button = event.target.querySelector("button");
  if (button.disabled) event.preventDefault();
  button.disabled = true;
});
