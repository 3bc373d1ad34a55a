// The elements of a Redis collection, page by page.
import { useEffect, useState } from "preact/hooks";
import { send } from "./calls";
import { bytes, count, plural } from "./format";
import { encoded, rawOf } from "./keys";
import { type Item, preview } from "./values";

interface Element {
    name?: string;
    nameBase64?: string;
    value?: string;
    valueBase64?: string;
    score?: string;
    id?: string;
    fields?: Element[];
}

interface Page {
    type: string;
    length: number;
    items: Element[];
    cursor?: string;
}

const fieldName = (field: Element): string => preview({ value: field.name, valueBase64: field.nameBase64 });

const columns: Record<string, Record<string, (element: Element, index: number) => string | undefined>> = {
    list: { Index: (_, index) => `${index}`, Item: preview },
    set: { Member: preview },
    zset: { Member: preview, Score: member => member.score },
    hash: { Field: fieldName, Value: preview },
    stream: {
        Id: entry => entry.id,
        Fields: entry => entry.fields?.map(field => `${fieldName(field)}: ${preview(field)}`).join(", "),
    },
};

/** Whether the value is only a summary. */
export const isCollection = (item: Item): boolean =>
    ["list", "set", "zset", "stream", "hash-large"].includes(item.type ?? "");

export function sizeOf(item: Item): string {
    const summary = JSON.parse(item.value!);
    return `${plural(summary.length, "element")}, ${bytes(summary.bytes)}`;
}

export function Elements({ item }: { item: Item }) {
    const [shown, setShown] = useState<Page | null>(null);
    const [problem, setProblem] = useState<string | null>(null);
    const read = async (before: Page | null) => {
        const path = `/elements?key=${encoded(rawOf(item))}&cursor=${before?.cursor ?? ""}`;
        const answer = await send<Page>({ method: "GET", path });
        setProblem(answer.problem);
        if (answer.ok) {
            setShown({ ...answer.body, items: [...(before?.items ?? []), ...answer.body.items] });
        }
    };
    useEffect(() => void read(null), []);

    const cells = Object.entries(columns[shown?.type ?? ""] ?? {});
    return (
        <>
            {shown && (
                <div class="scroll elements" tabIndex={0} role="region" aria-label="Elements">
                    <table>
                        <thead>
                            <tr>
                                {cells.map(([title]) => (
                                    <th key={title}>{title}</th>
                                ))}
                            </tr>
                        </thead>
                        <tbody>
                            {shown.items.map((element, index) => (
                                <tr key={index}>
                                    {cells.map(([title, cell]) => (
                                        <td key={title}>{cell(element, index)}</td>
                                    ))}
                                </tr>
                            ))}
                        </tbody>
                    </table>
                </div>
            )}
            <p class={problem ? "bad" : "quiet"} role="status">
                {problem ?? (shown && `${count(shown.items.length)} of ${plural(shown.length, "element")} shown.`)}
            </p>
            <div class="buttons">
                <button type="button" disabled={!shown?.cursor} onClick={() => read(shown)}>
                    More elements
                </button>
                <button type="button" onClick={() => read(null)}>
                    Reload
                </button>
            </div>
        </>
    );
}
