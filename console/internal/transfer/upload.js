// Uploads files through the console. A large file is sent in parts, and each request is retried.
"use strict";
{
  const minPartSize = 16 * 2 ** 20;
  const maxParts = 10_000;
  const parallelFiles = 3; // a browser opens six connections to a host
  const attempts = 6;
  const abortTimeout = 45_000;

  const element = (id) => document.getElementById(id);
  const area = element("upload");
  const tokenOf = (page) => page.querySelector("meta[name=csrf-token]").content;
  let csrfToken = tokenOf(document);
  const waiting = [];
  const running = new Set();
  const failed = new Set();
  let uploaded = 0;

  class Refusal extends Error {
    constructor(status, message, taken) {
      super(message);
      this.status = status; // 0 if there was no response
      this.taken = taken; // the ETag of the object that has the name
    }
  }

  const address = (job, step, params) => {
    const url = new URL(area.dataset.url, location.href);
    url.pathname += step;
    for (const [name, value] of Object.entries({ name: job.name, type: job.file.type, replace: job.replace, upload: job.upload ?? "", ...params })) {
      url.searchParams.set(name, value);
    }
    return url;
  };

  // fetch cannot report the progress of an upload.
  const sendOnce = (job, step, params, body, offset) => new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    job.request = step === "begin" ? undefined : request; // to cancel an upload, its ID must arrive
    request.open("POST", address(job, step, params));
    request.setRequestHeader("X-CSRF-Token", csrfToken);
    if (offset !== undefined) {
      request.upload.onprogress = (event) => { job.row.querySelector("progress").value = (offset + event.loaded) / (job.file.size || 1); };
    }
    request.onloadend = () => {
      const plain = request.getResponseHeader("Content-Type")?.startsWith("text/plain"); // a proxy's sign-in page is not
      if (request.status === 200 && plain) return resolve(request.responseText);
      const other = request.status ? `A proxy answered with status ${request.status}.` : "The connection failed.";
      reject(new Refusal(request.status, plain ? request.responseText : other, request.getResponseHeader("X-Console-Replace")));
    };
    request.send(body);
  });

  // A browser refuses to read a file that has changed since it was chosen.
  const checkReadable = (job) => job.file.slice(0, 1).arrayBuffer().catch(async () => {
    await abort(job);
    throw new Refusal(0, "The file has changed or cannot be read. Choose it again.");
  });

  const send = async (job, step, params, body, offset) => {
    for (let attempt = 1; ; attempt++) {
      if (job.canceled) throw new Refusal(0, "Canceled.");
      try {
        return await sendOnce(job, step, params, body, offset);
      } catch (error) {
        if (![0, 500, 502, 503, 504].includes(error.status)) throw error;
        job.maybeStored ||= step === "object" || step === "complete";
        if (job.canceled) continue;
        await checkReadable(job);
        if (attempt === attempts) throw error;
        await new Promise((resolve) => setTimeout(resolve, 250 * 2 ** attempt));
      }
    }
  };

  // abort frees the parts of an unfinished upload, also while the page closes. If it fails, the job keeps the upload.
  const abort = async (job) => {
    if (!job.upload) return;
    const options = { method: "POST", headers: { "X-CSRF-Token": csrfToken }, keepalive: true, signal: AbortSignal.timeout(abortTimeout) };
    const response = await fetch(address(job, "abort"), options).catch(() => {});
    const plain = response?.headers.get("Content-Type")?.startsWith("text/plain");
    if (plain && [200, 404].includes(response.status)) job.upload = undefined;
  };

  // upload continues a multipart upload after the parts that an earlier attempt has stored.
  const upload = async (job) => {
    const { file } = job;
    const partSize = Math.max(minPartSize, Math.ceil(file.size / maxParts));
    if (!job.upload) {
      job.upload = await send(job, "begin", { multipart: file.size > partSize });
      job.etags = [];
    }
    if (!job.upload) return send(job, "object", {}, file, 0);
    for (let offset = job.etags.length * partSize; offset < file.size; offset += partSize) {
      job.etags.push(await send(job, "part", { part: job.etags.length + 1 }, file.slice(offset, offset + partSize), offset));
    }
    return send(job, "complete", {}, JSON.stringify(job.etags));
  };

  const showFailure = (job, error) => {
    failed.add(job);
    job.taken = error.status === 412 ? error.taken : null;
    if (error.status === 404) job.replace = ""; // the object to replace may be gone
    const message = job.row.querySelector(".upload-error");
    const [button, discard] = job.row.querySelectorAll("button");
    job.row.querySelector("progress").hidden = true;
    message.textContent = error.message + (job.maybeStored ? " This file may have been stored: an attempt ended without a clear answer." : "");
    if (job.upload) message.textContent += " The parts that were sent take up space until you continue or discard this upload.";
    button.textContent = job.taken ? "Replace" : "Retry";
    // The second click of a double click would hit the next row's button.
    button.onclick = (event) => { if (event.detail < 2) retry([job]); };
    discard.onclick = (event) => { if (event.detail < 2) discardParts(job); };
    message.hidden = button.hidden = false;
    discard.hidden = !job.upload;
  };

  const discardParts = async (job) => {
    if (!failed.delete(job)) return; // it is being retried
    await renewToken();
    await abort(job);
    showFailure(job, new Refusal(0, job.upload ? "Discarding failed. Try again." : "Discarded."));
    advance();
  };

  // The user may have signed in again in another tab. If this fails, the upload says why.
  const renewToken = () => fetch(location.href, { headers: { "X-Console-Refresh": "1" } })
    .then(async (response) => { csrfToken = tokenOf(new DOMParser().parseFromString(await response.text(), "text/html")) || csrfToken; })
    .catch(() => {});

  const retry = async (jobs) => {
    if (!jobs[0]?.taken) await renewToken();
    for (const job of jobs) {
      if (!failed.delete(job)) continue; // after a double click
      job.row.remove();
      job.replace = job.taken ?? job.replace;
      job.canceled = false;
      waiting.push(job);
    }
    advance();
  };

  const run = async (job) => {
    running.add(job);
    job.row = element("upload-row").content.firstElementChild.cloneNode(true);
    job.row.querySelector(".name").textContent = job.name;
    area.querySelector("tbody").append(job.row);
    try {
      await upload(job);
      uploaded++;
      job.row.remove();
    } catch (error) {
      // A retry would meet the same refusal, such as a full quota, and the parts would keep other files out meanwhile.
      if (job.upload && (job.canceled || [403, 404, 507].includes(error.status))) {
        await abort(job);
        if (!job.upload && !job.maybeStored) error.message += " The parts of this file have been removed.";
      }
      if (job.canceled && !job.maybeStored && !job.upload) job.row.remove();
      else showFailure(job, error);
    }
    running.delete(job);
    if (running.size + waiting.length === 0) document.dispatchEvent(new Event("console:refresh"));
    advance();
  };

  // advance starts waiting files and updates the summary.
  const advance = () => {
    while (running.size < parallelFiles && waiting.length > 0) run(waiting.shift());
    const left = running.size + waiting.length;
    const unsure = [...failed].filter((job) => job.maybeStored).length;
    element("upload-status").textContent = [
      `${uploaded} ${uploaded === 1 ? "file" : "files"} uploaded`, left > 0 && `${left} to go`,
      failed.size > unsure && `${failed.size - unsure} not uploaded`, unsure > 0 && `${unsure} not confirmed`,
    ].filter(Boolean).join(", ");
    element("upload-summary").hidden = false;
    element("upload-cancel").hidden = left === 0;
    element("upload-replace-all").hidden = left > 0 || [...failed].filter((job) => job.taken).length < 2;
    element("upload-retry-all").hidden = left > 0 || [...failed].filter((job) => !job.taken).length < 2;
    element("upload-list").hidden = running.size + failed.size === 0;
  };

  const add = (file, name) => waiting.push({ file, name, replace: "" });

  const addDropped = async (entry) => {
    if (entry.isFile) return add(await new Promise((resolve, reject) => entry.file(resolve, reject)), entry.fullPath.slice(1));
    const reader = entry.createReader();
    for (let batch; (batch = await new Promise((resolve, reject) => reader.readEntries(resolve, reject))).length > 0; ) {
      for (const child of batch) await addDropped(child);
    }
  };

  for (const button of area.querySelectorAll("[data-choose]")) {
    const input = element(button.dataset.choose);
    button.onclick = () => input.click();
    input.onchange = () => {
      for (const file of input.files) add(file, file.webkitRelativePath || file.name);
      input.value = "";
      advance();
    };
  }

  // The whole page accepts files, because the browser would otherwise leave the page to show one.
  const hasFiles = (event) => event.dataTransfer.types.includes("Files");
  document.addEventListener("dragover", (event) => {
    if (!hasFiles(event)) return;
    event.preventDefault();
    area.classList.add("dragging");
  });
  document.addEventListener("dragleave", () => area.classList.remove("dragging"));
  document.addEventListener("drop", async (event) => {
    if (!hasFiles(event)) return;
    event.preventDefault();
    area.classList.remove("dragging");
    const entries = [...event.dataTransfer.items].map((item) => item.webkitGetAsEntry()).filter(Boolean);
    try {
      for (const entry of entries) await addDropped(entry);
    } catch (error) {
      alert(`Some files cannot be read, and are not uploaded: ${error.message}`);
    }
    advance();
  });

  element("upload-replace-all").onclick = () => retry([...failed].filter((job) => job.taken));
  element("upload-retry-all").onclick = () => retry([...failed].filter((job) => !job.taken));
  element("upload-cancel").onclick = () => {
    waiting.splice(0).forEach(abort);
    for (const job of running) {
      job.canceled = true;
      job.request?.abort();
    }
  };
  addEventListener("beforeunload", (event) => running.size > 0 && event.preventDefault());
  addEventListener("pagehide", () => [...running, ...failed, ...waiting].forEach(abort));
}
