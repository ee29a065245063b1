const element = (id) => document.getElementById(id);
const trace = element("trace").value.split("\n");
const shownMax = 3000;

function show() {
  const actors = element("actors").value.split(/\s+/).filter((name) => name);
  const text = element("text").value;
  const from = Number(element("from").value);
  const to = Number(element("to").value);
  const found = trace.filter((line) => {
    const at = Number(line.slice(0, 12));
    const name = line.slice(13).split(" ", 1)[0];
    return at >= from && at <= to && (!actors.length || actors.includes(name)) && line.includes(text);
  });
  element("count").textContent = `${found.length} lines` + (found.length > shownMax ? `, the first ${shownMax}` : "");
  element("shown").textContent = found.slice(0, shownMax).join("\n");
}

for (const id of ["actors", "text", "from", "to"]) {
  element(id).addEventListener("input", show);
}

// Clicking a timeline shows the trace around that time.
element("lines").addEventListener("click", (event) => {
  const { left, width } = element("lines").getBoundingClientRect();
  const names = Number(element("lines").dataset.left);
  const end = Number(element("lines").dataset.end);
  const at = ((event.clientX - left - names) / (width - names - 10)) * end;
  element("from").value = Math.max(0, at - 1).toFixed(3);
  element("to").value = (at + 1).toFixed(3);
  show();
});

show();
