using static Flotilla.Scripts.Libraries.Library;

namespace Flotilla.Scripts.Libraries;

/// <summary>
/// The Lua library <c>cjson</c>, and the settings that a script has changed in it. Unlike in Redis, a setting ends with its script. Each
/// setting is a function that takes an optional new value, and returns the current one.
/// </summary>
internal sealed class JsonSettings
{
    /// <summary>The deepest nesting, whatever a script sets.</summary>
    public const int MaxDepth = 1000;

    public static LuaValue Null { get; } = LuaValue.FromObject(new object());

    public int EncodeDepth { get; private set; } = MaxDepth;

    public int DecodeDepth { get; private set; } = MaxDepth;

    public int Precision { get; private set; } = 14;

    /// <summary>How NaN and infinity are encoded: true writes them as they are, "null" writes null, and false raises an error.</summary>
    public LuaValue EncodesInvalid { get; private set; } = false;

    public bool DecodesInvalid { get; private set; } = true;

    /// <summary>
    /// An array is too sparse if its highest index exceeds both <c>Safe</c> and <c>Ratio</c> times its number of items. It is then encoded
    /// as an object if <c>Converts</c> is set, and is an error otherwise. A ratio of 0 allows any array.
    /// </summary>
    public (bool Converts, int Ratio, int Safe) Sparse { get; private set; } = (false, 2, 10);

    private bool KeepsBuffer { get; set; } = true;

    /// <summary>The functions of <c>cjson</c>. Those for settings store their argument if there is one, and return the setting.</summary>
    public static Library LibraryOf(Func<JsonSettings> settings) => new()
    {
        { "_NAME", "cjson" }, { "_VERSION", "2.1.0" }, { "null", Null },
        { "encode", call => new JsonWriter(settings()).Encode(WithOneArgument(call).At(0)) },
        { "decode", async call => call.Return(await new JsonReader(settings(), WithOneArgument(call).Text(0)).DecodeAsync()) },
        { "encode_max_depth", call => settings().EncodeDepth = Integer(call, 0, settings().EncodeDepth, 1) },
        { "decode_max_depth", call => settings().DecodeDepth = Integer(call, 0, settings().DecodeDepth, 1) },
        { "encode_number_precision", call => settings().Precision = Integer(call, 0, settings().Precision, 1, 14) },
        { "encode_keep_buffer", call => settings().KeepsBuffer = ReadSwitch(call) ?? settings().KeepsBuffer },
        { "decode_invalid_numbers", call => settings().DecodesInvalid = ReadSwitch(call) ?? settings().DecodesInvalid },
        { "encode_invalid_numbers", call => settings().SetInvalid(call) },
        { "encode_sparse_array", Many(call => settings().SetSparse(call)) },
        { "new", static _ => New() },
    };

    private static LuaTable New()
    {
        var settings = new JsonSettings();
        return LibraryOf(() => settings).Content;
    }

    private static Call WithOneArgument(Call call) => call.ArgumentCount == 1 ? call : throw call.BadArgument(0, "expected 1 argument");

    /// <summary>Reads an integer argument within bounds. If it is missing, the result is the setting's <c>present</c> value.</summary>
    private static int Integer(Call call, int index, int present, int least, int most = int.MaxValue)
    {
        var value = call.Integer(index, otherwise: present);
        if (value < least || value > most)
        {
            throw call.BadArgument(0, $"expected integer between {least} and {most}");
        }

        return value;
    }

    /// <summary>Reads the first argument as a boolean, "on" or "off". Null if it is missing, so that the setting stays.</summary>
    private static bool? ReadSwitch(Call call)
    {
        if (!call.HasArgument(0))
        {
            return null;
        }

        if (call.At(0).Type == LuaValueType.Boolean)
        {
            return call.At(0).ToBoolean();
        }

        return call.Text(0) is "on" or "off" ? call.Text(0) == "on" : throw call.BadArgument(0, $"invalid option '{call.Text(0)}'");
    }

    private LuaValue SetInvalid(Call call)
    {
        if (call.At(0) == "null")
        {
            EncodesInvalid = call.At(0);
        }
        else if (ReadSwitch(call) is { } isOn)
        {
            EncodesInvalid = isOn;
        }

        return EncodesInvalid;
    }

    private int SetSparse(Call call)
    {
        var converts = ReadSwitch(call) ?? Sparse.Converts;
        var ratio = Integer(call, 1, Sparse.Ratio, least: 0);
        var safe = Integer(call, 2, Sparse.Safe, least: 0);
        Sparse = (converts, ratio, safe);
        return call.Return(Sparse.Converts, Sparse.Ratio, Sparse.Safe);
    }
}
