// The records of a database as a tree or a list, and live what happens to them.
import { useEffect, useState } from "preact/hooks";
import { explain } from "../calls";
import { ask, url } from "../connection";
import { DatabaseChoice } from "../databases";
import { follow } from "../events";
import { type Change, type ChangeListeners, type Filter, types } from "../key-level";
import { KeyTree, type Tree } from "../key-tree";
import { encoded, prefixOfDatabase, type RawKey, rawOf } from "../keys";
import { Choice, Explain, keep, recall } from "../parts";
import { RecordEditor } from "../record-editor";
import { useKnown } from "../store";
import type { Item } from "../values";

type Layout = "tree" | "list";

const layouts = [
    ["tree", "Tree"],
    ["list", "List"],
] as const;

const typingPauseMs = 150;

export function DataView() {
    const [database, setDatabase] = useState("0");
    const [typed, setTyped] = useState("");
    const [type, setType] = useState<Filter["type"]>("");
    const [layout, setLayout] = useState<Layout>(() => (recall("layout") === "list" ? "list" : "tree"));
    const [expanded, setExpanded] = useState<ReadonlySet<RawKey>>(new Set());
    const [open, setOpen] = useState<Item | "new" | null>(null);
    const [latest, setLatest] = useState<Item | undefined>();
    const [reloads, setReloads] = useState(0);
    const [listeners] = useState<ChangeListeners>(() => new Set());

    const databasePrefix = prefixOfDatabase(database);
    const prefix = rawOf({ key: databasePrefix + useSettled(typed) });
    const selected = open && open !== "new" ? rawOf(open) : null;
    const reload = () => setReloads(before => before + 1);
    const announce = (change: Change) => {
        for (const listener of listeners) {
            listener(change);
        }
    };
    const watch = useWatch(prefix, reload, announce);

    const select = (item: Item | "new" | null) => {
        setLatest(item && item !== "new" ? item : undefined);
        setOpen(item);
    };
    const tree: Tree = {
        database: databasePrefix,
        filter: { type, isFlat: layout === "list" },
        reloads,
        listeners,
        expanded,
        selected,
        isLive: watch.isOn,
        onToggle: group => setExpanded(toggled(expanded, group)),
        onSelect: select,
        onSelectedShown: setLatest,
    };
    return (
        <>
            <Explain>
                The tree groups keys by the separators <code>:</code> and <code>/</code>. Every record has a version.
                Saving is a compare-and-swap: it replaces only the version that you opened. If someone else has changed
                the record, nothing is overwritten, and you see both values.
            </Explain>
            <div class="tools">
                <DatabaseChoice
                    value={database}
                    onChange={name => {
                        setDatabase(name);
                        select(null);
                    }}
                />
                <select
                    aria-label="Type"
                    value={type}
                    onChange={event => setType(event.currentTarget.value as Filter["type"])}>
                    <option value="">All types</option>
                    {Object.entries(types).map(([value, name]) => (
                        <option key={value} value={value}>
                            {name}
                        </option>
                    ))}
                </select>
                <input
                    type="search"
                    value={typed}
                    aria-label="Key prefix"
                    placeholder="Key prefix"
                    spellcheck={false}
                    autocapitalize="off"
                    onInput={event => setTyped(event.currentTarget.value)}
                />
                <Choice
                    label="Layout"
                    value={layout}
                    options={layouts}
                    onChange={next => {
                        keep("layout", next);
                        setLayout(next);
                    }}
                />
                <button type="button" onClick={reload}>
                    Read again
                </button>
                <button type="button" onClick={() => select("new")}>
                    New record
                </button>
                <label class="check">
                    <input
                        type="checkbox"
                        checked={watch.isOn}
                        onChange={event => watch.turn(event.currentTarget.checked)}
                    />
                    Follow changes live
                </label>
                {watch.isOn && (
                    <span class="quiet" role="status">
                        {watch.hasBegun ? "Every change appears here" : "Connecting"}
                    </span>
                )}
            </div>
            {watch.problem && (
                <p class="notice bad" role="alert">
                    {watch.problem}
                </p>
            )}
            <div class={`browser ${open ? "split" : ""}`}>
                <KeyTree key={`${type} ${layout} ${database} ${prefix}`} tree={tree} prefix={prefix} />
                {open && (
                    <RecordEditor
                        key={selected === null ? "new" : `record ${selected}`}
                        item={open === "new" ? null : open}
                        database={databasePrefix}
                        latest={latest}
                        onChange={(record, item) => {
                            announce({ key: rawOf(record), item });
                            select(item);
                        }}
                        onClose={() => select(null)}
                    />
                )}
            </div>
        </>
    );
}

function toggled<T>(set: ReadonlySet<T>, member: T): Set<T> {
    return new Set(set.has(member) ? [...set].filter(other => other !== member) : [...set, member]);
}

/** A text once the user has stopped typing it. */
function useSettled(text: string): string {
    const [settled, setSettled] = useState(text);
    useEffect(() => {
        const timer = setTimeout(() => setSettled(text), typingPauseMs);
        return () => clearTimeout(timer);
    }, [text]);
    return settled;
}

/**
 * Watches a prefix while it is turned on, at whichever node the page is connected to. The stream's first heartbeat says
 * that every change is reported from then on, so `onBegin` must read the existing records again.
 */
function useWatch(prefix: RawKey, onBegin: () => void, onChange: (change: Change) => void) {
    const [isOn, setOn] = useState(false);
    const [hasBegun, setBegun] = useState(false);
    const [problem, setProblem] = useState<string | null>(null);
    const node = useKnown("hello")?.node;
    useEffect(() => setProblem(null), [prefix]);
    useEffect(() => {
        setBegun(false);
        if (!isOn) {
            return;
        }

        let awaitsHeartbeat = true;
        return follow(url(`/watch?prefix=${encoded(prefix)}`), ask, {
            onEvent(name, data) {
                const event = JSON.parse(data);
                if (name === "refused") {
                    // The watch can't begin yet, and is tried again.
                    awaitsHeartbeat = true;
                    setBegun(false);
                    setProblem(explain(event, event.status));
                } else if (name === "heartbeat" && awaitsHeartbeat) {
                    awaitsHeartbeat = false;
                    setBegun(true);
                    setProblem(null);
                    onBegin();
                } else if (["put", "delete", "expire"].includes(name)) {
                    onChange({ key: rawOf(event), item: name === "put" ? { ...event, expiresAtMs: null } : null });
                }
            },
            async onRefusal(answer) {
                setOn(false);
                setProblem(explain(await answer.json().catch(() => ({})), answer.status));
            },
        });
    }, [isOn, prefix, node]);

    const turn = (on: boolean) => {
        setProblem(null);
        setOn(on);
    };
    return { isOn, hasBegun, problem, turn };
}
