using System.Text;

namespace Flotilla.Scripts;

/// <summary>Values and arguments by the rules of Lua 5.1. A string has one character for each byte.</summary>
internal static class Values
{
    public static bool IsNil(this LuaValue value) => value.Type == LuaValueType.Nil;

    public static bool IsNumber(this LuaValue value) => value.Type == LuaValueType.Number;

    public static LuaTable? AsTable(this LuaValue value) => value.Type == LuaValueType.Table ? value.Read<LuaTable>() : null;

    public static string? AsString(this LuaValue value) => value.Type == LuaValueType.String ? value.Read<string>() : null;

    /// <summary>A string, or the text of a number.</summary>
    public static string? AsText(this LuaValue value) => value.IsNumber() ? Numbers.Format(value.Read<double>()) : value.AsString();

    /// <summary>A number, or the number in a string.</summary>
    public static double? AsNumber(this LuaValue value) => value.Type switch
    {
        LuaValueType.Number => value.Read<double>(),
        LuaValueType.String => Numbers.Parse(value.Read<string>()),
        _ => null,
    };

    public static string TypeName(this LuaValue value) => value.Type == LuaValueType.LightUserData ? "userdata" : value.TypeToString();

    public static LuaValue Metamethod(this LuaValue value, string name) => value.AsTable()?.Metatable?[name] ?? default;

    /// <summary>What <c>tostring</c> gives without a metamethod.</summary>
    public static string Show(LuaValue value)
    {
        if (value.Type is not (LuaValueType.Table or LuaValueType.Function))
        {
            return value.AsText() ?? (value.Type == LuaValueType.LightUserData ? "userdata: (nil)" : value.ToString());
        }

        // Lua would show the memory address. Here, tables and functions are numbered in the order in which they are first shown.
        var addresses = ScriptRun.Current.Addresses;
        _ = addresses.TryAdd(value, addresses.Count + 1);
        return $"{value.TypeName()}: 0x{addresses[value]:x12}";
    }

    public static string TextOf(ReadOnlySpan<byte> bytes)
    {
        Budget.Current.ReserveText(bytes.Length);
        return Encoding.Latin1.GetString(bytes);
    }

    public static string TextOf(ReadOnlySpan<char> part)
    {
        Budget.Current.ReserveText(part.Length);
        return new string(part);
    }

    public static byte[] BytesOf(string text)
    {
        Budget.Current.Reserve(text.Length);
        return Encoding.Latin1.GetBytes(text);
    }

    /// <summary>An argument, counted from 0; nil if it is missing.</summary>
    public static LuaValue At(this Call call, int index) => index < call.ArgumentCount ? call.Arguments[index] : default;

    public static LuaValue Any(this Call call, int index) =>
        index < call.ArgumentCount ? call.Arguments[index] : throw call.BadArgument(index, "value expected");

    public static string Text(this Call call, int index) => call.At(index).AsText() ?? throw call.Expected(index, "string");

    public static double Number(this Call call, int index) => call.At(index).AsNumber() ?? throw call.Expected(index, "number");

    public static int Integer(this Call call, int index) => (int)call.Number(index);

    public static int Integer(this Call call, int index, int otherwise) => call.HasArgument(index) ? call.Integer(index) : otherwise;

    public static LuaTable Table(this Call call, int index) => call.At(index).AsTable() ?? throw call.Expected(index, "table");

    public static LuaValue Function(this Call call, int index) =>
        call.At(index) is { Type: LuaValueType.Function } function ? function : throw call.Expected(index, "function");

    public static ScriptError BadArgument(this Call call, int index, string why) =>
        ScriptError.Of($"bad argument #{index + 1} to '{call.State.GetCurrentFrame().Function.Name}' ({why})");

    private static ScriptError Expected(this Call call, int index, string type) =>
        call.BadArgument(index, $"{type} expected, got {(index < call.ArgumentCount ? call.At(index).TypeName() : "no value")}");
}
