namespace Flotilla.Scripts;

/// <summary>Tables within the <see cref="Budget"/>, and read-only views of them.</summary>
internal static class Tables
{
    /// <summary>The most results of a library function, as in Lua.</summary>
    public const int MaxResults = 7999;

    private const string IsReadOnly = "Attempt to modify a readonly table";
    private const int ValueBytes = 24;

    /// <summary>LuaCSharp doubles a table's array for an index that is at most this far beyond its end.</summary>
    private const int GrowingDistance = 4096;

    private static readonly LuaValue ContentKey = new LuaTable(0, 0);
    private static readonly LuaFunction Refuse = new(static (_, _) => throw ScriptError.Of(IsReadOnly));

    public static LuaTable NewList(int capacity)
    {
        Budget.Current.Reserve((long)capacity * ValueBytes);
        return new LuaTable(capacity == 1 ? 2 : capacity, 0);
    }

    public static LuaTable With(string key, LuaValue value) => new(0, 1) { [key] = value };

    /// <summary>An empty table that shows another one.</summary>
    public static LuaTable ReadOnly(LuaTable content) =>
        new(0, 0) { Metatable = new(0, 4) { ["__index"] = content, ["__newindex"] = Refuse, [ContentKey] = content } };

    /// <summary>The table to read without metamethods. A script must never get it.</summary>
    public static LuaTable Content(this LuaTable table) => table.Metatable?[ContentKey].AsTable() ?? table;

    public static LuaTable Writable(this LuaTable table) => table.Content() == table ? table : throw ScriptError.With(IsReadOnly);

    /// <summary>The pairs of a table. The walk also passes its empty places.</summary>
    public static LuaTable Pairs(this LuaTable table)
    {
        Budget.Current.Spend(Budget.ValueSteps + table.GetArraySpan().Length + ((long)Budget.ValueSteps * Math.Max(0, table.HashMapCount)));
        return table.Content();
    }

    public static void Set(this LuaTable table, LuaValue key, LuaValue value)
    {
        table.MakeRoom(key);
        table[key] = value;
    }

    /// <summary>Call it before a key is set: twenty well-chosen indexes would take 400 MB.</summary>
    public static void MakeRoom(this LuaTable table, LuaValue key)
    {
        var (index, capacity) = (key.IsNumber() ? key.Read<double>() : 0, table.GetArraySpan().Length);
        if (key.IsNil() || double.IsNaN(index))
        {
            throw ScriptError.Of($"table index is {(key.IsNil() ? "nil" : "NaN")}");
        }

        if (index > capacity && index <= capacity + Math.Min(capacity, GrowingDistance) && double.IsInteger(index))
        {
            Budget.Current.Reserve(2L * capacity * ValueBytes);
        }
    }

    /// <summary>
    /// A table with the same content and no spare capacity after the last item, if a nil precedes that item. <see cref="Length"/> then
    /// counts up to the last item, as Lua 5.1 does for <c>{...}</c>.
    /// </summary>
    public static LuaTable Fitted(this LuaTable table)
    {
        var items = table.GetArraySpan();
        Budget.Current.Spend(items.Length);
        var count = items.Length;
        while (count > 0 && items[count - 1].IsNil())
        {
            count--;
        }

        if (table.Length() == count)
        {
            return table;
        }

        var fitted = NewList(count);
        foreach (var (key, value) in table.Pairs())
        {
            fitted.Set(key, value);
        }

        return fitted;
    }

    /// <summary>The operator <c>#</c>: an index with a value, behind which there is none.</summary>
    public static int Length(this LuaTable table)
    {
        var array = table.GetArraySpan();
        var (low, high) = (0, array.Length);
        if (array.IsEmpty || !array[^1].IsNil())
        {
            for ((low, high) = (high, high + 1); high < 1 << 30 && table.TryGetValue(high, out _); high *= 2)
            {
                low = high;
            }
        }

        while (high - low > 1)
        {
            var middle = low + ((high - low) / 2);
            var isNil = (middle <= array.Length ? array[middle - 1] : table[middle]).IsNil();
            (low, high) = isNil ? (low, middle) : (middle, high);
        }

        return low;
    }
}
