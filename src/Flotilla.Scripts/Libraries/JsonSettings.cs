using static Flotilla.Scripts.Libraries.Library;

namespace Flotilla.Scripts.Libraries;

/// <summary>The library <c>cjson</c>, and what a script has set in it. Unlike in Redis, a setting ends with its script.</summary>
internal sealed class JsonSettings
{
    /// <summary>The deepest nesting, whatever a script sets.</summary>
    public const int MaxDepth = 1000;

    public static LuaValue Null { get; } = LuaValue.FromObject(new object());

    public int EncodeDepth { get; private set; } = MaxDepth;

    public int DecodeDepth { get; private set; } = MaxDepth;

    public int Precision { get; private set; } = 14;

    /// <summary>True, false or "null".</summary>
    public LuaValue EncodesInvalid { get; private set; } = false;

    public bool DecodesInvalid { get; private set; } = true;

    public (bool Converts, int Ratio, int Safe) Sparse { get; private set; } = (false, 2, 10);

    private bool KeepsBuffer { get; set; } = true;

    public static Library LibraryOf(Func<JsonSettings> settings) => new()
    {
        { "_NAME", "cjson" }, { "_VERSION", "2.1.0" }, { "null", Null },
        { "encode", call => new JsonWriter(settings()).Encode(WithOneArgument(call).At(0)) },
        { "decode", async call => call.Return(await new JsonReader(settings(), WithOneArgument(call).Text(0)).DecodeAsync()) },
        { "encode_max_depth", call => settings().EncodeDepth = Integer(call, 0, settings().EncodeDepth, 1) },
        { "decode_max_depth", call => settings().DecodeDepth = Integer(call, 0, settings().DecodeDepth, 1) },
        { "encode_number_precision", call => settings().Precision = Integer(call, 0, settings().Precision, 1, 14) },
        { "encode_keep_buffer", call => settings().KeepsBuffer = Switch(call) ?? settings().KeepsBuffer },
        { "decode_invalid_numbers", call => settings().DecodesInvalid = Switch(call) ?? settings().DecodesInvalid },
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

    private static int Integer(Call call, int index, int present, int least, int most = int.MaxValue) =>
        call.Integer(index, present) is var value && value >= least && value <= most ? value
        : throw call.BadArgument(0, $"expected integer between {least} and {most}");

    private static bool? Switch(Call call) =>
        !call.HasArgument(0) ? null
        : call.At(0).Type == LuaValueType.Boolean ? call.At(0).ToBoolean()
        : call.Text(0) is "on" or "off" ? call.Text(0) == "on"
        : throw call.BadArgument(0, $"invalid option '{call.Text(0)}'");

    private LuaValue SetInvalid(Call call) => EncodesInvalid = call.At(0) == "null" ? call.At(0) : Switch(call) ?? EncodesInvalid;

    private int SetSparse(Call call)
    {
        Sparse = (Switch(call) ?? Sparse.Converts, Integer(call, 1, Sparse.Ratio, 0), Integer(call, 2, Sparse.Safe, 0));
        return call.Return(Sparse.Converts, Sparse.Ratio, Sparse.Safe);
    }
}
