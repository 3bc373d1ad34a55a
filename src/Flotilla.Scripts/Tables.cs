namespace Flotilla.Scripts;

/// <summary>
/// Helpers for Lua tables. They charge time and memory to the script's <see cref="Budget"/>, and provide the read-only views through which
/// scripts see shared tables.
/// </summary>
internal static class Tables
{
    /// <summary>The most results of a library function, as in Lua.</summary>
    public const int MaxResults = 7999;

    private const string IsReadOnly = "Attempt to modify a readonly table";
    private const int ValueBytes = 24;

    /// <summary>LuaCSharp doubles a table's array for an index that is at most this far beyond its end.</summary>
    private const int GrowingDistance = 4096;

    /// <summary>The key under which a read-only view's metatable holds the content. It is an object that no script can name.</summary>
    private static readonly LuaValue ContentKey = new LuaTable(0, 0);
    private static readonly LuaFunction Refuse = new(static (_, _) => throw ScriptError.Of(IsReadOnly));

    public static LuaTable NewList(int capacity)
    {
        Budget.Current.Reserve((long)capacity * ValueBytes);
        return new LuaTable(capacity == 1 ? 2 : capacity, 0);
    }

    public static LuaTable With(string key, LuaValue value) => new(0, 1) { [key] = value };

    /// <summary>Creates a read-only view: an empty table whose metatable forwards reads to the content, and refuses writes.</summary>
    public static LuaTable ReadOnly(LuaTable content) =>
        new(0, 0) { Metatable = new(0, 4) { ["__index"] = content, ["__newindex"] = Refuse, [ContentKey] = content } };

    /// <summary>
    /// The table behind a read-only view, or else the table itself. A script must never get the result, or it could change it.
    /// </summary>
    public static LuaTable Content(this LuaTable table) => table.Metatable?[ContentKey].AsTable() ?? table;

    public static LuaTable Writable(this LuaTable table) => table.Content() == table ? table : throw ScriptError.With(IsReadOnly);

    /// <summary>Returns the table to iterate over, and charges for the whole iteration, which also passes empty places.</summary>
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

    /// <summary>
    /// Call it before a key is set. It rejects invalid keys, and checks the memory limit if the table's array would double. Without this
    /// check, twenty well-chosen indexes could allocate 400 MB.
    /// </summary>
    public static void MakeRoom(this LuaTable table, LuaValue key)
    {
        var index = key.IsNumber() ? key.Read<double>() : 0;
        var capacity = table.GetArraySpan().Length;
        if (key.IsNil() || double.IsNaN(index))
        {
            throw ScriptError.Of($"table index is {(key.IsNil() ? "nil" : "NaN")}");
        }

        var isJustBeyondArray = index > capacity && index <= capacity + Math.Min(capacity, GrowingDistance);
        if (isJustBeyondArray && double.IsInteger(index))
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

    /// <summary>Lua's operator <c>#</c>: an index whose value is not nil while the next one is, or 0. Found by binary search.</summary>
    public static int Length(this LuaTable table)
    {
        var array = table.GetArraySpan();
        var (low, high) = (0, array.Length);
        if (array.IsEmpty || !array[^1].IsNil())
        {
            // The array part is full, so the items may continue in the hash part. Double the index until it has no value.
            low = array.Length;
            high = low + 1;
            while (high < 1 << 30 && table.TryGetValue(high, out _))
            {
                low = high;
                high *= 2;
            }
        }

        // A binary search, in which `low` is 0 or has a value, and `high` has none.
        while (high - low > 1)
        {
            var middle = low + ((high - low) / 2);
            var isNil = (middle <= array.Length ? array[middle - 1] : table[middle]).IsNil();
            (low, high) = isNil ? (low, middle) : (middle, high);
        }

        return low;
    }
}
