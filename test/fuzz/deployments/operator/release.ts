/** Small versions for the operator's paths. Their image IDs are computed here, so that the client's can be checked. */
import { blake2b } from "@noble/hashes/blake2.js";
import { type Version, VERSION_FILE } from "../cluster.ts";
import type { Entry } from "../tree.ts";

export type Release = Version & { readonly image: string };

export function createRelease(id: string): Release {
  const tree = new Map<string, Entry>([["assets", { kind: "directory" }]]);
  /** Adds a file of one block, and returns its line in the index. */
  function addFile(directory: string, name: string, text: string): string {
    tree.set(directory + name, { kind: "file", bytes: Buffer.from(text), isExecutable: false });
    return `  ${name} f ${text.length} ${hashOf(text)}\n`;
  }
  const index = [
    "/\n",
    addFile("", "index.html", `<h1>${id}</h1>\n`),
    addFile("", "robots.txt", "User-agent: *\n"),
    addFile("", VERSION_FILE, id),
    "/assets\n",
    addFile("assets/", "app.js", `start("${id}");\n`),
    addFile("assets/", "style.css", "h1 { color: plum }\n"),
  ];
  return { id, tree, image: hashOf(index.join("")) };
}

export function formatRelease({ id, image }: Release): string {
  return `${id} (${image.slice(0, 8)})`;
}

function hashOf(text: string): string {
  return Buffer.from(blake2b(Buffer.from(text), { dkLen: 32 })).toString("hex");
}
