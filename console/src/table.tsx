// A table that is never cut off: where its columns do not fit, each row becomes a card.
import type { ComponentChildren, RefObject } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

/** The titles of the columns, in their order. Numbers stand at the right. */
export type Columns = Record<string, "text" | "number">;

export function Table(props: { label: string; columns: Columns; class?: string; children: ComponentChildren }) {
    const columns = Object.entries(props.columns);
    const box = useRef<HTMLDivElement>(null);
    const isCards = useIsTooNarrow(box);
    // The style sheet writes these titles above the cells of a card.
    const titles = Object.fromEntries(columns.map(([title], i) => [`--title-${i + 1}`, JSON.stringify(title)]));
    return (
        <div
            ref={box}
            class={`scroll ${isCards ? "cards" : ""} ${props.class ?? ""}`}
            tabIndex={0}
            role="region"
            aria-label={props.label}>
            <table style={titles}>
                <thead>
                    <tr>
                        {columns.map(([title, kind]) => (
                            <th key={title} class={kind === "number" ? kind : undefined}>
                                {title}
                            </th>
                        ))}
                    </tr>
                </thead>
                <tbody>{props.children}</tbody>
            </table>
        </div>
    );
}

/** Whether a box is narrower than its table has needed. Only a wider box gives the table another try, so it does not flicker. */
function useIsTooNarrow(box: RefObject<HTMLElement | null>): boolean {
    const [needed, setNeeded] = useState(0);
    const [width, setWidth] = useState(0);
    useLayoutEffect(() => {
        const measure = () => {
            const { clientWidth, scrollWidth } = box.current!;
            setWidth(clientWidth);
            setNeeded(before => (scrollWidth > clientWidth ? Math.max(before, scrollWidth) : before));
        };
        measure();
        const sizes = new ResizeObserver(measure);
        sizes.observe(box.current!);
        sizes.observe(box.current!.firstElementChild!);
        return () => sizes.disconnect();
    }, []);
    return width < needed;
}

/** A cell with a bar behind its number. `part` is from 0 to 1. */
export function BarCell(props: { part: number; children: ComponentChildren }) {
    return (
        <td class="number bar" style={{ "--part": `${100 * Math.min(1, props.part || 0)}%` }}>
            {props.children}
        </td>
    );
}
