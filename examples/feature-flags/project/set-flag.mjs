// Switches one flag, and keeps the changes that other people make at the same time.
import { connect } from "ciruela";

const [name, state] = process.argv.slice(2);
if (state !== "on" && state !== "off") {
  console.error("Usage: node set-flag.mjs NAME on|off");
  process.exit(2);
}

const cluster = await connect({ project: "ciruela.yaml", onWarning: ({ message }) => console.warn(message) });
try {
  // If another change wins the race, `update` calls this function again with the new content.
  const change = (old) => `${JSON.stringify({ ...JSON.parse(old), [name]: state === "on" }, null, 2)}\n`;
  await cluster.update("/flags/current", "flags.json", change, { message: `Switch ${name} ${state}` });
  console.log(`${name} is ${state}`);
} catch (error) {
  console.error(error.message);
  process.exitCode = 1;
} finally {
  await cluster.close();
}
