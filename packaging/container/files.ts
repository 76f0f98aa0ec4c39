/**
 * Lays out the files that the container image adds to its base image, in the directory given as the argument.
 * `Containerfile` runs this script.
 */
import { chmodSync, chownSync, cpSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { layOut, licences } from "../layout.ts";

/** The server's user and group ID in the image, chosen to match its port number. */
const OWNER = 24_783;
const OWNED = ["srv/ciruela", "srv/ciruela/site", "var/lib/ciruela"];

const [root] = process.argv.slice(2);
if (root === undefined) throw new Error("specify the output directory");
layOut(root, process.execPath);
cpSync("packaging/etc", join(root, "etc/ciruela"), { recursive: true });
mkdirSync(join(root, "usr/share/doc/ciruela"), { recursive: true });
writeFileSync(join(root, "usr/share/doc/ciruela/copyright"), licences(process.execPath));
for (const each of OWNED) {
  mkdirSync(join(root, each), { recursive: true });
  chownSync(join(root, each), OWNER, OWNER);
}
chmodSync(join(root, "var/lib/ciruela"), 0o750);
process.stdout.write(`${root}: ${readdirSync(root).join(", ")}\n`);
