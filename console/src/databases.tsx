// The choice of a Redis database.
import { byName, plural } from "./format";
import { useKnown } from "./store";

const numbered = Array.from({ length: 15 }, (_, index) => `${index + 1}`);

/** Offers the 16 numbered databases, and the named ones that the nodes report. */
export function DatabaseChoice(props: { value: string; onChange: (name: string) => void }) {
    // A replica may lag behind, so the largest count is taken.
    const keys = new Map<string, number>();
    for (const database of (useKnown("replicas") ?? []).flatMap(replica => replica.databases)) {
        keys.set(database.name, Math.max(database.keys, keys.get(database.name) ?? 0));
    }

    // The chosen database stays in the list after its last key is deleted.
    const names = [...new Set(["0", ...numbered, ...keys.keys(), props.value])].sort(byName);
    const noteOn = (name: string) => (name === "0" ? "sharded" : keys.has(name) && plural(keys.get(name)!, "key"));
    return (
        <select aria-label="Database" value={props.value} onChange={event => props.onChange(event.currentTarget.value)}>
            {names.map(name => (
                <option key={name} value={name}>
                    {noteOn(name) ? `Database ${name} (${noteOn(name)})` : `Database ${name}`}
                </option>
            ))}
        </select>
    );
}
