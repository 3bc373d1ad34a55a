// One level of the data browser's tree: read from the node page by page, and kept up to date with changes.
import { useEffect, useRef, useState } from "preact/hooks";
import { type Answer, send } from "./calls";
import type { KeyTreePage } from "./contract";
import { encoded, groupOf, isListed, type RawKey, rawOf } from "./keys";
import type { Item } from "./values";

export const types = {
    string: "String",
    hash: "Hash",
    list: "List",
    set: "Set",
    zset: "Sorted set",
    stream: "Stream",
};

export interface Filter {
    /** Empty for all types. */
    type: keyof typeof types | "";
    /** Lists all records, without grouping them by prefix. */
    isFlat: boolean;
}

export interface RecordEntry {
    key: RawKey;
    item: Item;
}

/** The keys with a common prefix. `accuracy` says how far `keys` can be trusted. */
export interface GroupEntry {
    key: RawKey;
    keys: number;
    accuracy: "exact" | "lower bound" | "outdated";
}

type Entry = RecordEntry | GroupEntry;

/** A record that was written, or deleted if `item` is null. */
export interface Change {
    key: RawKey;
    item: Item | null;
}

/** Each level that is on the page listens here for changes. */
export type ChangeListeners = Set<(change: Change) => void>;

export interface Level {
    /** In key order. */
    entries: Entry[];
    /** Where the listing continues; null at its end. */
    cursor: string | null;
    /** How many keys the node has examined. */
    searched: number;
    /** The user may read only some of the keys. */
    isRestricted: boolean;
    isLoading: boolean;
    problem: string | null;
}

const unread: Level = { entries: [], cursor: null, searched: 0, isRestricted: false, isLoading: true, problem: null };

// The node limits its work for each request, so a page may be short or empty. One click reads on until it has enough
// entries, or has caused enough load.
const entriesPerClick = 100;
const requestsPerClick = 10;
const valueCharactersPerClick = 2_000_000;

/** Reads a level, and again whenever `reloads` changes. Also returns the function that reads more of it. */
export function useLevel(
    prefix: RawKey,
    filter: Filter,
    reloads: number,
    listeners: ChangeListeners,
): [Level, () => void] {
    const [level, setLevel] = useState(unread);
    /** The read in progress, with the changes that have arrived meanwhile. Its pages may be older than those. */
    const reading = useRef<{ changes: Change[] } | null>(null);

    const read = async (start: Level) => {
        const own = { changes: [] as Change[] };
        reading.current = own;
        setLevel(shown => ({ ...shown, isLoading: true, problem: null }));
        let next = start;
        for (let requests = 1; reading.current === own; requests++) {
            const answer = await readPage(prefix, filter, next.cursor);
            if (reading.current !== own) {
                return;
            }

            next = answer.ok ? withPage(next, answer.body) : next;
            const isLoading = answer.ok && requests < requestsPerClick && needsMore(start, next);
            next = { ...next, isLoading, problem: answer.problem };
            setLevel(own.changes.reduce((changed, change) => withChange(changed, change, prefix, filter), next));
            reading.current = isLoading ? own : null;
        }
    };

    useEffect(() => {
        const listener = (change: Change) => {
            reading.current?.changes.push(change);
            setLevel(shown => withChange(shown, change, prefix, filter));
        };
        listeners.add(listener);
        void read(unread);
        return () => {
            listeners.delete(listener);
            reading.current = null;
        };
    }, [reloads]);

    return [level, () => read(level.cursor ? level : unread)];
}

export function readPage(prefix: RawKey, filter: Filter, cursor: string | null): Promise<Answer<KeyTreePage>> {
    const range = cursor ? `cursor=${cursor}` : `prefix=${encoded(prefix)}`;
    const query = [range, filter.type && `type=${filter.type}`, filter.isFlat && "flat"].filter(Boolean).join("&");
    return send({ method: "GET", path: `/console/keys?${query}` });
}

function needsMore(start: Level, level: Level): boolean {
    const added = level.entries.slice(start.entries.length);
    const values = added.map(entry => ("item" in entry && (entry.item.value ?? entry.item.valueBase64)) || "");
    const characters = values.reduce((sum, value) => sum + value.length, 0);
    return level.cursor !== null && added.length < entriesPerClick && characters < valueCharactersPerClick;
}

function withPage(level: Level, page: KeyTreePage): Level {
    const records = page.items.map((item): Entry => ({ key: rawOf(item), item }));
    const groups = page.groups.map(
        (group): Entry => ({ key: rawOf(group), keys: group.keys, accuracy: group.isExact ? "exact" : "lower bound" }),
    );
    return {
        ...level,
        entries: [...level.entries, ...[...records, ...groups].sort((a, b) => (a.key < b.key ? -1 : 1))],
        cursor: page.cursor ?? null,
        searched: level.searched + page.searched,
        isRestricted: page.isRestricted,
    };
}

/** HTTP has several names for hashes, and none for strings. */
const typeOf = (item: Item): string => item.type?.replace(/^hash-.*/, "hash") ?? "string";

function withChange(level: Level, { key, item }: Change, prefix: RawKey, filter: Filter): Level {
    if (!isListed(key, prefix)) {
        return level;
    }

    const matching = item && (!filter.type || typeOf(item) === filter.type) ? item : null;
    const group = filter.isFlat ? null : groupOf(key, prefix);

    // A change does not tell whether its key existed before, so it can't correct the count of a group.
    const outdated: Entry | null = group === null ? null : { key: group, keys: 0, accuracy: "outdated" };
    const entry = outdated ?? (matching && { key, item: matching });
    const { entries } = level;
    const index = entries.findIndex(other => other.key >= (group ?? key));
    if (entries[index]?.key === (group ?? key)) {
        return { ...level, entries: entry ? entries.with(index, entry) : entries.toSpliced(index, 1) };
    }

    const isOnLaterPage = index < 0 && level.cursor !== null;
    if (!entry || !matching || isOnLaterPage) {
        return level;
    }

    return { ...level, entries: entries.toSpliced(index < 0 ? entries.length : index, 0, entry) };
}
