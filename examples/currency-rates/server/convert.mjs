// Converts an amount with the rates on this machine's disk. It needs neither the network nor a running server.
import { readFileSync } from "node:fs";

const { date, base, rates } = JSON.parse(readFileSync("/srv/ciruela/rates/current/rates.json", "utf8"));
const [amount, currency] = process.argv.slice(2);
if (!Number.isFinite(Number(amount)) || !Object.hasOwn(rates, currency)) {
  console.error(`Usage: node convert.mjs AMOUNT ${Object.keys(rates).join("|")}`);
  process.exit(2);
}
console.log(`${amount} ${base} = ${(Number(amount) * rates[currency]).toFixed(2)} ${currency} on ${date}`);
