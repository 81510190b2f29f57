// What a page keeps behind the # of its address, which no server is ever told.

const LONGEST = 1_000_000; // characters of a text in it, unpacked
export const NOT_WHOLE = "This link is not whole: a part of it was lost on its way";

/** Text as an address can hold it: deflated, in base64 for addresses. */
export async function packed(text) {
  const stream = new Blob([text]).stream().pipeThrough(new CompressionStream("deflate"));
  const bytes = new Uint8Array(await new Response(stream).arrayBuffer());
  const plain = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
  return plain.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

/** The text that was packed; null for none. Throws where it is not whole. */
export async function unpacked(text) {
  if (text === null) return null;
  const bytes = Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (one) => one.charCodeAt(0));
  const reader = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("deflate")).pipeThrough(new TextDecoderStream()).getReader();
  let whole = "";
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    whole += part.value;
    if (whole.length > LONGEST) throw new RangeError(NOT_WHOLE);
  }
  return whole;
}

export const address = () => new URLSearchParams(location.hash.slice(1));

let keeping = Promise.resolve();

/** Have the address hold these words, and these texts packed, as far as there are any. */
export function keep(words, texts) {
  keeping = keeping.then(async () => {
    const all = new URLSearchParams(words);
    for (const [name, text] of Object.entries(texts)) if (text !== null) all.set(name, await packed(text));
    if (String(all) !== String(address())) history.replaceState(null, "", `#${all}`);
  }).catch(() => {}); // a browser may refuse an address that changes too often
  return keeping;
}

/** Give the address to the clipboard; resolves to what to say of that. */
export async function copyLink(holds) {
  await keeping;
  try {
    await navigator.clipboard.writeText(location.href);
    return `The link is copied: it holds ${holds}`;
  } catch {
    return `Copy this page's address: it holds ${holds}`;
  }
}

addEventListener("hashchange", () => location.reload()); // another link, in the same tab
