// Reads the locks of the .NET packages from their records. src/Flotilla.Extensions/Locks/LockStore.cs defines the keys.
import type { Item } from "./values";

export interface Holder {
    /** The machine and the process. */
    process: string;
    /** What it holds, if the lock has several kinds of holders: "read", "write" or "permit 2". */
    role: string | null;
    expiresAtMs: Item["expiresAtMs"];
    /** Null for a reader, which has none. */
    fencingToken: string | null;
}

export interface Waiter {
    /** Null for a client of an earlier release, which does not store its name. */
    process: string | null;
    role: string | null;
}

export interface Lock {
    /** What the keys of all its records begin with. */
    folder: string;
    name: string;
    kinds: string[];
    holders: Holder[];
    /** In the order in which they will be served. */
    waiters: Waiter[];
}

/** The records of one lock, by the last part of their keys. */
type Parts = Map<string, Item>;

const leasePart = /^(lock|writer|seat-\d+|reader-\w+)$/;
const ticketPart = /^wait-(?<claim>l|s|rw|rr)-(?<id>\w+)$/;

const kinds: [string, RegExp][] = [
    ["Lock", /^(lock$|wait-l-)/],
    ["Semaphore", /^(seat-|wait-s-)/],
    ["Reader-writer lock", /^(writer$|reader-|wait-r)/],
];

/** Splits PREFIX{TAG}NAME/PART, where the name is percent-encoded. A regular expression would take quadratic time for some keys. */
function parseLockKey(key: string): { folder: string; name: string; part: string } | undefined {
    const folder = key.slice(0, key.lastIndexOf("/") + 1);
    const part = key.slice(folder.length);
    const tagStart = folder.indexOf("{");
    const tagEnd = folder.lastIndexOf("}");
    const name = folder.slice(tagEnd + 1, -1);
    const hasTag = tagStart >= 0 && tagEnd > tagStart + 1;
    return hasTag && part !== "" && !/[{/]/.test(name) ? { folder, name, part } : undefined;
}

/** The locks that have a holder or a waiter. Other records, such as the fence that a crashed holder left, are ignored. */
export function locksOf(records: Item[]): Lock[] {
    const folders = new Map<string, { name: string; parts: Parts }>();
    for (const record of records) {
        const key = parseLockKey(record.key ?? "");
        if (key) {
            const { folder, name, part } = key;
            const found = folders.get(folder) ?? { name: decoded(name), parts: new Map() };
            folders.set(folder, found);
            found.parts.set(part, record);
        }
    }

    return [...folders]
        .map(([folder, { name, parts }]) => lockOf(folder, name, parts))
        .filter(lock => lock.holders.length + lock.waiters.length > 0);
}

function lockOf(folder: string, name: string, parts: Parts): Lock {
    const names = [...parts.keys()];
    const leases = names.filter(part => leasePart.test(part)).map(part => holderOf(part, parts));

    // A writer takes its lease first, which keeps new readers out, and then waits until the present readers have left.
    const hasReaders = leases.some(lease => lease.role === "read");
    const blockedWriters = leases.filter(lease => hasReaders && lease.role === "write");
    return {
        folder,
        name,
        kinds: kinds.filter(([, pattern]) => names.some(part => pattern.test(part))).map(([kind]) => kind),
        holders: leases.filter(lease => !blockedWriters.includes(lease)),
        waiters: [...blockedWriters, ...waitersOf(parts)],
    };
}

function holderOf(part: string, parts: Parts): Holder {
    const lease = parts.get(part)!;
    const [kind, number] = part.split("-");
    const roles: Record<string, string> = { writer: "write", reader: "read", seat: `permit ${Number(number) + 1}` };
    return {
        // The random ID at the end only tells one acquisition from the next.
        process: (lease.value ?? "").replace(/ [0-9a-f]{32}$/, ""),
        role: roles[kind!] ?? null,
        expiresAtMs: lease.expiresAtMs,
        fencingToken: parts.get(`fence-of-${part}`)?.version ?? null,
    };
}

/** A ticket's value is its place in the queue: a record version, whose four numbers are compared in turn. */
function waitersOf(parts: Parts): Waiter[] {
    const roles: Record<string, string> = { rw: "write", rr: "read" };
    const tickets = [...parts].flatMap(([part, record]) => {
        const { claim, id } = ticketPart.exec(part)?.groups ?? {};
        return claim ? [{ claim, id, place: record.value ?? "" }] : [];
    });
    return tickets
        .sort((a, b) => a.place.localeCompare(b.place, "en", { numeric: true }))
        .map(({ claim, id }) => ({ process: parts.get(`wait-n-${id}`)?.value ?? null, role: roles[claim] ?? null }));
}

function decoded(name: string): string {
    try {
        return decodeURIComponent(name);
    } catch {
        return name; // Not written by the packages, so it is shown as it is.
    }
}
