/** Lays out the files that the container image adds to its base, in the folder that is named. `Containerfile` runs it. */
import { chmodSync, chownSync, cpSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { layOut, licences } from "../layout.ts";

/** User and group of the server in the image: the port that it listens on. */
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
