// The table of the data browser: records, and prefixes that open to show their keys.
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { isCollection, sizeOf } from "./elements";
import { Expiry } from "./expiry";
import { count, plural } from "./format";
import {
    type ChangeListeners,
    type Filter,
    type GroupEntry,
    type Level,
    type RecordEntry,
    useLevel,
} from "./key-level";
import { labelOf, type RawKey, shortened } from "./keys";
import { type Item, preview } from "./values";

/** What all levels of a tree share. A tree with another prefix or filter must be mounted anew. */
export interface Tree {
    /** The prefix of the Redis database, which is not shown. */
    database: RawKey;
    filter: Filter;
    /** All levels are read again when this number changes. */
    reloads: number;
    listeners: ChangeListeners;
    expanded: ReadonlySet<RawKey>;
    selected: RawKey | null;
    isLive: boolean;
    onToggle: (prefix: RawKey) => void;
    onSelect: (item: Item) => void;
    /** Reports each version of the selected record that the tree shows, so that its editor can warn of a newer one. */
    onSelectedShown: (item: Item) => void;
}

interface Place {
    tree: Tree;
    /** The prefix of the level. */
    prefix: RawKey;
    depth: number;
}

/** Deeper levels are not indented further, so that their keys stay readable. */
const maxIndent = 6;

export function KeyTree({ tree, prefix }: { tree: Tree; prefix: RawKey }) {
    return (
        <div class="scroll tall" tabIndex={0} role="region" aria-label="Records">
            <table class={`records ${tree.filter.isFlat ? "" : "tree"}`}>
                <thead>
                    <tr>
                        <th>Key</th>
                        <th>Value</th>
                        <th>Expires</th>
                    </tr>
                </thead>
                <tbody>
                    <Rows tree={tree} prefix={prefix} depth={0} />
                </tbody>
            </table>
        </div>
    );
}

function Rows(place: Place) {
    const { tree, prefix } = place;
    const [level, readMore] = useLevel(prefix, tree.filter, tree.reloads, tree.listeners);
    return (
        <>
            {level.entries.map(entry =>
                "item" in entry ? (
                    <RecordRow key={`${entry.key} ${entry.item.version}`} place={place} entry={entry} />
                ) : (
                    <GroupRows key={entry.key} place={place} entry={entry} />
                ),
            )}
            <LastRow place={place} level={level} onMore={readMore} />
        </>
    );
}

function Row(props: { depth: number; class?: string; children: ComponentChildren }) {
    return (
        <tr class={props.class} style={{ "--depth": `${Math.min(props.depth, maxIndent)}` }}>
            {props.children}
        </tr>
    );
}

/** A key without the part that the rows above it show. Its tooltip has the whole key. */
function namesOf(key: RawKey, { tree, prefix, depth }: Place): { short: string; whole: string } {
    const whole = labelOf(key.slice(tree.database.length)) || "(empty key)";
    const rest = depth > 0 ? labelOf(key.slice(prefix.length)) : "";
    return { short: shortened(rest || whole), whole };
}

function RecordRow({ place, entry: { key, item } }: { place: Place; entry: RecordEntry }) {
    const { tree, depth } = place;
    const name = namesOf(key, place);
    const isSelected = key === tree.selected;
    useEffect(() => {
        if (isSelected) {
            tree.onSelectedShown(item);
        }
    }, [item.version]);
    return (
        <Row depth={depth} class={isSelected ? "marked" : tree.isLive ? "arrives" : ""}>
            <th scope="row">
                <button
                    type="button"
                    class="plain"
                    title={name.whole}
                    aria-pressed={isSelected}
                    onClick={() => tree.onSelect(item)}>
                    {name.short}
                </button>
            </th>
            <td>
                {item.type && <span class="tag">{item.type}</span>} {isCollection(item) ? sizeOf(item) : preview(item)}
            </td>
            <td class="expiry">
                <Expiry at={item.expiresAtMs} />
            </td>
        </Row>
    );
}

function GroupRows({ place, entry }: { place: Place; entry: GroupEntry }) {
    const { tree, depth } = place;
    const name = namesOf(entry.key, place);
    const isExpanded = tree.expanded.has(entry.key);
    const size = {
        exact: plural(entry.keys, "key"),
        "lower bound": `${count(entry.keys)}+ keys`,
        outdated: "changed since counted",
    }[entry.accuracy];
    return (
        <>
            <Row depth={depth} class="group">
                <th scope="row">
                    <button
                        type="button"
                        class="plain"
                        title={name.whole}
                        aria-expanded={isExpanded}
                        onClick={() => tree.onToggle(entry.key)}>
                        {name.short}
                    </button>
                </th>
                <td class="quiet" colSpan={2}>
                    {size}
                </td>
            </Row>
            {isExpanded && <Rows tree={tree} prefix={entry.key} depth={depth + 1} />}
        </>
    );
}

/** Says that a level is loading, has failed, is empty or goes on. An open prefix that is complete needs no such row. */
function LastRow({ place, level, onMore }: { place: Place; level: Level; onMore: () => void }) {
    const { isLoading, problem, cursor, entries } = level;
    if (place.depth > 0 && entries.length > 0 && !isLoading && !problem && !cursor) {
        return null;
    }

    const action = problem ? "Try again" : place.tree.filter.type ? "Search further" : "Show more";
    return (
        <Row depth={place.depth} class="last">
            <td colSpan={3}>
                <span
                    class={problem ? "bad" : isLoading ? "quiet loading" : "quiet"}
                    role={problem ? "alert" : "status"}>
                    {problem ?? summaryOf(level, place)}
                </span>{" "}
                {!isLoading && (problem || cursor) && (
                    <button type="button" onClick={onMore}>
                        {action}
                    </button>
                )}
            </td>
        </Row>
    );
}

function summaryOf(level: Level, { tree, prefix }: Place): string {
    const searched = `${plural(level.searched, "key")} searched`;
    if (level.isLoading) {
        return tree.filter.type && level.searched > 0 ? `Loading keys: ${searched} so far.` : "Loading keys.";
    }

    const restriction = level.isRestricted ? " Only the keys that you have permission to read are listed." : "";
    const rest = tree.filter.type ? `; ${searched}, and there are more` : "; there are more";
    if (level.entries.length > 0) {
        const records = level.entries.filter(entry => "item" in entry).length;
        const groups = level.entries.length - records;
        const shown = [groups > 0 && plural(groups, "prefix", "prefixes"), records > 0 && plural(records, "record")];
        return `${shown.filter(Boolean).join(" and ")} shown${level.cursor ? rest : ""}.${restriction}`;
    }

    if (level.cursor) {
        return `No match so far${rest}.${restriction}`;
    }

    const hasPrefix = prefix !== tree.database;
    if (tree.filter.type) {
        return `No key ${hasPrefix ? "with this prefix" : "in this database"} has this type.${restriction}`;
    }

    return level.isRestricted
        ? `No keys.${restriction}`
        : hasPrefix
          ? "No key has this prefix."
          : "This database is empty.";
}
