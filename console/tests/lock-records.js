// Writes the records of locks as Flotilla.Extensions does. Its LockTests check the same format.
import { put } from "./cluster.js";

/** What the keys of a lock's records begin with. */
export const folderOf = (name, prefix = "locks/") => `${prefix}{${name}}${encodeURIComponent(name)}/`;

/** The value of a lease or a fence. */
export const holder = process => `${process} ${"0f".repeat(16)}`;

/** Writes the records of one lock, given by the last parts of their keys. */
export function store(folder, parts, ttlSeconds = 36_000) {
    const records = Object.entries(parts).map(([part, value]) => [folder + part, value]);
    return put(Object.fromEntries(records), { ttlSeconds });
}
