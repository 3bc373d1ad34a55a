using Flotilla.Scripts.Compiling;
using Lua.Runtime;
using static Flotilla.Scripts.Libraries.Library;

namespace Flotilla.Scripts.Libraries;

/// <summary>
/// The global names that a script sees: the basic functions of Lua 5.1, and the libraries that Redis provides. They are implemented here,
/// instead of taken from LuaCSharp, so that they respect the script's <see cref="Budget"/>. Arguments are counted from 0.
/// </summary>
internal static class BaseFunctions
{
    private static readonly LuaFunction NextPair = new("next", static (call, _) => new(Next(call)));
    private static readonly LuaFunction NextItem = new("ipairs", static (call, _) =>
    {
        var index = call.Number(1) + 1;
        return new(call.Table(0).TryGetValue(index, out var item) ? call.Return(index, item) : call.Return());
    });

    private static readonly LuaTable StringMetatable = Tables.ReadOnly(new Library { { "__index", StringFunctions.All } }.Content);
    private static readonly LuaTable ReadOnlyMetatable = Tables.ReadOnly(new LuaTable(0, 0));

    public static Library All { get; } = new()
    {
        { "_VERSION", "Lua 5.1" },
        { "assert", Many(Assert) },
        { "collectgarbage", static call => call.At(0).AsString() == "count" ? Budget.Current.Bytes / 1024.0 : 0 },
        { "error", Error },
        { "gcinfo", static _ => Budget.Current.Bytes / 1024 },
        { "getmetatable", GetMetatable },
        { "ipairs", Many(static call => call.Return(NextItem, call.Table(0), 0)) },
        { "load", LoadAsync },
        { "loadstring", Many(static call => Load(call, call.Text(0))) },
        { "next", NextPair },
        { "pairs", Many(static call => call.Return(NextPair, call.Table(0), LuaValue.Nil)) },
        { "pcall", static call => ProtectAsync(call, null) },
        { "rawequal", static call => call.Any(0) == call.Any(1) },
        { "rawget", static call => call.Table(0).Content().TryGetValue(call.Any(1), out var value) ? value : LuaValue.Nil },
        { "rawset", RawSet },
        { "select", Many(Select) },
        { "setmetatable", SetMetatable },
        { "tonumber", static call => ToNumber(call) ?? LuaValue.Nil },
        { "tostring", ToStringAsync },
        { "type", static call => call.Any(0).TypeName() },
        { "unpack", Many(Unpack) },
        { "xpcall", static call => ProtectAsync(call, call.Any(1)) },
        { "bit", NumberFunctions.Bits },
        { "cjson", JsonSettings.LibraryOf(static () => ScriptRun.Current.Json) },
        { "cmsgpack", MessagePack.All },
        { "math", NumberFunctions.Maths },
        { "redis", RedisFunctions.All },
        { "string", StringFunctions.All },
        { "struct", StructFormat.All },
        { "table", TableFunctions.All },
    };

    private static int Assert(Call call) => call.Any(0).ToBoolean() ? call.Return(call.Arguments)
        : throw ScriptError.Of(call.HasArgument(1) ? call.Text(1) : "assertion failed!");

    /// <summary>Lua's <c>error(value, level)</c>. A text gets the position of that stack level as a prefix, except for level 0.</summary>
    private static LuaValue Error(Call call)
    {
        var level = call.Integer(1, otherwise: 1);
        if (level > 0 && call.At(0).AsText() is { } text)
        {
            throw ScriptError.Of(text, level);
        }

        throw ScriptError.With(call.At(0));
    }

    private static int Next(Call call)
    {
        Budget.Current.Spend(Budget.ValueSteps);
        return call.Table(0).Content().TryGetNext(call.At(1), out var pair) ? call.Return(pair.Key, pair.Value) : call.Return(LuaValue.Nil);
    }

    private static LuaValue GetMetatable(Call call)
    {
        // Scripts share the real metatables of strings and of read-only tables, so they get only read-only substitutes.
        if (call.Any(0).Type == LuaValueType.String)
        {
            return StringMetatable;
        }

        if (call.At(0).AsTable() is not { Metatable: { } metatable } table)
        {
            return LuaValue.Nil;
        }

        if (table.Content() != table)
        {
            return ReadOnlyMetatable;
        }

        return metatable.TryGetValue("__metatable", out var shown) ? shown : metatable;
    }

    private static LuaValue SetMetatable(Call call)
    {
        var table = call.Table(0).Writable();
        if (call.ArgumentCount < 2 || call.At(1).Type is not (LuaValueType.Nil or LuaValueType.Table))
        {
            throw call.BadArgument(1, "nil or table expected");
        }

        Budget.Current.NoteMetatable();
        if (!call.At(0).Metamethod("__metatable").IsNil())
        {
            throw ScriptError.Of("cannot change a protected metatable");
        }

        table.Metatable = call.At(1).AsTable();
        return table;
    }

    private static LuaValue RawSet(Call call)
    {
        call.Table(0).Writable().Set(call.Any(1), call.Any(2));
        return call.At(0);
    }

    private static int Select(Call call)
    {
        if (call.At(0).AsString() is ['#', ..])
        {
            return call.Return(call.ArgumentCount - 1);
        }

        var index = call.Integer(0);
        index = index < 0 ? call.ArgumentCount + index : Math.Min(index, call.ArgumentCount);
        return index >= 1 ? call.Return(call.Arguments[index..]) : throw call.BadArgument(0, "index out of range");
    }

    private static int Unpack(Call call)
    {
        var table = call.Table(0);
        var first = call.Integer(1, otherwise: 1);
        var last = call.Integer(2, otherwise: table.Length());
        var count = Math.Max(0, (long)last - first + 1);
        if (count > Tables.MaxResults)
        {
            throw ScriptError.Of("too many results to unpack");
        }

        var results = call.GetReturnBuffer((int)count);
        for (var i = 0; i < results.Length; i++)
        {
            Budget.Current.Spend(Budget.ValueSteps);
            results[i] = table[first + i];
        }

        return results.Length;
    }

    private static double? ToNumber(Call call)
    {
        var radix = call.Integer(1, 10);
        if (radix == 10)
        {
            return call.Any(0).AsNumber();
        }

        if (radix is < 2 or > 36)
        {
            throw call.BadArgument(1, "base out of range");
        }

        var text = call.Text(0).AsSpan().Trim(Numbers.Spaces);
        var digits = text is ['+' or '-', .. var unsigned] ? unsigned : text;
        if (radix == 16 && digits is ['0', 'x' or 'X', _, ..])
        {
            digits = digits[2..];
        }

        // As with C's strtoul, the number saturates at 64 bits, and a negative one wraps around.
        UInt128 number = 0;
        foreach (var digit in digits)
        {
            Budget.Current.Spend(1);
            if (Numbers.DigitOf(digit) >= radix)
            {
                return null;
            }

            number = UInt128.Min((number * (uint)radix) + (uint)Numbers.DigitOf(digit), ulong.MaxValue);
        }

        if (digits.IsEmpty)
        {
            return null;
        }

        return (ulong)(text[0] == '-' ? -number : number);
    }

    private static async ValueTask<int> ToStringAsync(Call call) => call.Return(
        call.Any(0).Metamethod("__tostring") is { Type: not LuaValueType.Nil } method
            ? await Sandbox.Current.CallAsync(method, call.At(0))
            : Values.Show(call.At(0)));

    /// <summary><c>pcall</c>, or <c>xpcall</c> if there is a handler. A script cannot catch the error of an exceeded limit.</summary>
    private static async ValueTask<int> ProtectAsync(Call call, LuaValue? handler)
    {
        var at = call.FrameBase;
        var stack = call.State.Stack;
        _ = call.Any(0); // Throws if the function to call is missing.

        // The function is called in place on the stack. pcall passes its other arguments on, and xpcall passes none.
        stack.PopUntil(handler is null ? stack.Count : at + 1);
        try
        {
            await Sandbox.Current.CallAtAsync(at);
            return call.Return([true, .. stack.AsSpan()[at..]]);
        }
        catch (ScriptError e) when (Budget.Current.Exceeded is null)
        {
            if (handler is { } function)
            {
                return call.Return(false, await HandleAsync(function, e.ErrorObject));
            }

            // Redis's pcall gives the text of an error reply, and not its table.
            return call.Return(false, e.ErrorObject.AsTable()?["err"].AsString() ?? e.ErrorObject);
        }
    }

    private static async ValueTask<LuaValue> HandleAsync(LuaValue handler, LuaValue error)
    {
        try
        {
            return await Sandbox.Current.CallAsync(handler, error);
        }
        catch (ScriptError) when (Budget.Current.Exceeded is null)
        {
            return "error in error handling";
        }
    }

    private static async ValueTask<int> LoadAsync(Call call)
    {
        var source = new TextBuilder();
        while ((await Sandbox.Current.CallAsync(call.Function(0))).AsText() is { Length: > 0 } part)
        {
            source.Add(part);
        }

        return Load(call, source.Build());
    }

    private static int Load(Call call, string source)
    {
        const int LongestName = 43;
        if (source.Length > Script.MaxBytes)
        {
            throw Budget.Current.Exceed($"a chunk may have {Script.MaxBytes} bytes");
        }

        var name = call.HasArgument(1) ? call.Text(1) : source;
        name = name[..Math.Min(name.Length, LongestName)];
        var shownName = name is ['=' or '@', .. var plain] ? plain : $"[string \"{name}\"]"; // Lua's convention for chunk names.
        var code = Compiler.Compile(source, shownName, out var error);
        Budget.Current.Spend(ScriptError.Steps + (source.Length * Budget.ValueSteps));
        if (code is null && Script.NamesLimit(error))
        {
            throw Budget.Current.Exceed($"a chunk has {Compiler.TooManyJumps}");
        }

        return code is null ? call.Return(LuaValue.Nil, error) : call.Return(new LuaClosure(call.State, code, Sandbox.Current.Globals));
    }
}
