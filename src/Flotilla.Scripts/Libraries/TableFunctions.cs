using static Flotilla.Scripts.Libraries.Library;

namespace Flotilla.Scripts.Libraries;

/// <summary>Lua 5.1's library <c>table</c>, implemented so that it charges its work to the script's <see cref="Budget"/>.</summary>
internal static class TableFunctions
{
    private const int MoveSteps = 4;

    public static Library All { get; } = new()
    {
        { "concat", Concat },
        { "foreach", static call => VisitAsync(call, call.Table(0).Pairs()) },
        { "foreachi", static call => VisitAsync(call, ItemsOf(call.Table(0))) },
        { "getn", static call => call.Table(0).Length() },
        { "insert", Many(Insert) },
        { "maxn", HighestIndex },
        { "remove", Many(Remove) },
        { "setn", static _ => ScriptError.Throw("'setn' is obsolete") },
        { "sort", SortAsync },
    };

    private static LuaValue HighestIndex(Call call) =>
        call.Table(0).Pairs().Select(static pair => pair.Key.IsNumber() ? pair.Key.Read<double>() : 0).Append(0).Max();

    private static IEnumerable<KeyValuePair<LuaValue, LuaValue>> ItemsOf(LuaTable table) =>
        Enumerable.Range(1, table.Length()).Select(index => KeyValuePair.Create((LuaValue)index, table[index]));

    private static LuaValue Concat(Call call)
    {
        var separator = call.HasArgument(1) ? call.Text(1) : "";
        var table = call.Table(0);
        var first = call.Integer(2, otherwise: 1);
        var last = call.Integer(3, otherwise: table.Length());
        var text = new TextBuilder();
        for (long i = first; i <= last; i++)
        {
            Budget.Current.Spend(MoveSteps);
            text.Add(table[i].AsText()
                ?? throw ScriptError.Of($"invalid value ({table[i].TypeName()}) at index {i} in table for 'concat'"));
            text.Add(i < last ? separator : "");
        }

        return text.Build();
    }

    private static int Insert(Call call)
    {
        var table = call.Table(0).Writable();
        var end = table.Length() + 1;
        var at = call.ArgumentCount switch
        {
            2 => end,
            3 => call.Integer(1),
            _ => throw ScriptError.Of("wrong number of arguments to 'insert'"),
        };
        for (; end > at; end--)
        {
            Budget.Current.Spend(MoveSteps);
            table.Set(end, table[end - 1]);
        }

        table.Set(at, call.Arguments[^1]);
        return call.Return();
    }

    private static int Remove(Call call)
    {
        var table = call.Table(0).Writable();
        var end = table.Length();
        var at = call.Integer(1, end);
        if (at < 1 || at > end)
        {
            return call.Return();
        }

        var removed = table[at];
        for (; at <= end; at++)
        {
            Budget.Current.Spend(MoveSteps);
            table.Set(at, table[at + 1]);
        }

        return call.Return(removed);
    }

    private static async ValueTask<int> VisitAsync(Call call, IEnumerable<KeyValuePair<LuaValue, LuaValue>> pairs)
    {
        var visit = call.Function(1);
        foreach (var (key, value) in pairs)
        {
            if (await Sandbox.Current.CallAsync(visit, key, value) is { Type: not LuaValueType.Nil } result)
            {
                return call.Return(result);
            }
        }

        return call.Return();
    }

    private static async ValueTask<int> SortAsync(Call call)
    {
        var table = call.Table(0).Writable();
        await new Sorter(table, call.HasArgument(1) ? call.Function(1) : default).SortAsync(1, table.Length());
        return call.Return();
    }

    /// <summary>Quicksort with the median of three, as in Lua, so equal elements end in the same order.</summary>
    private sealed class Sorter(LuaTable table, LuaValue order)
    {
        public async ValueTask SortAsync(int low, int high)
        {
            while (low < high)
            {
                var middle = low + ((high - low) / 2);
                _ = await SwapIfReversedAsync(low, high);
                if (middle != low && !await SwapIfReversedAsync(low, middle))
                {
                    _ = await SwapIfReversedAsync(middle, high);
                }

                // The first, middle and last items are now in order, which sorts a range of up to three.
                if (high - low <= 2)
                {
                    return;
                }

                // Only the smaller part recurses, so the depth is logarithmic.
                var split = await PartitionAsync(low, middle, high);
                var isLeftSmaller = split - low < high - split;
                await (isLeftSmaller ? SortAsync(low, split - 1) : SortAsync(split + 1, high));
                (low, high) = isLeftSmaller ? (split + 1, high) : (low, split - 1);
            }
        }

        private async ValueTask<int> PartitionAsync(int low, int middle, int high)
        {
            var pivot = table[middle];
            Swap(middle, high - 1); // The pivot waits there until its final place is known.
            var left = low;
            var right = high - 1;
            while (true)
            {
                // With a consistent order function, both scans stop inside the range.
                left++;
                while (await IsLessAsync(table[left], pivot))
                {
                    RequireInRange(left <= high);
                    left++;
                }

                right--;
                while (await IsLessAsync(pivot, table[right]))
                {
                    RequireInRange(right >= low);
                    right--;
                }

                if (right < left)
                {
                    Swap(high - 1, left);
                    return left;
                }

                Swap(left, right);
            }
        }

        private static void RequireInRange(bool isWithin)
        {
            if (!isWithin)
            {
                throw ScriptError.Of("invalid order function for sorting");
            }
        }

        private async ValueTask<bool> SwapIfReversedAsync(int first, int second)
        {
            var isReversed = await IsLessAsync(table[second], table[first]);
            if (isReversed)
            {
                Swap(first, second);
            }

            return isReversed;
        }

        private void Swap(int first, int second)
        {
            var kept = table[first];
            table.Set(first, table[second]);
            table.Set(second, kept);
        }

        private async ValueTask<bool> IsLessAsync(LuaValue a, LuaValue b)
        {
            var run = ScriptRun.Current;
            run.Budget.SpendText(a.AsString()?.Length ?? 0);
            run.Budget.Spend(MoveSteps);
            if (run.Budget.MustPause)
            {
                await run.PauseAsync();
            }

            var function = order.IsNil() && a.Type == b.Type ? a.Metamethod("__lt") : order;
            if (!function.IsNil())
            {
                return (await run.Sandbox.CallAsync(function, a, b)).ToBoolean();
            }

            if (a.Type != b.Type)
            {
                throw ScriptError.With($"attempt to compare {a.TypeName()} with {b.TypeName()}");
            }

            if (a.IsNumber())
            {
                return a.Read<double>() < b.Read<double>();
            }

            return a.AsString() is { } text
                ? string.CompareOrdinal(text, b.AsString()) < 0
                : throw ScriptError.With($"attempt to compare two {a.TypeName()} values");
        }
    }
}
