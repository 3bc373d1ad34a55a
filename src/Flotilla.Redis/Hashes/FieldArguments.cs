using System.Text;
using Flotilla.Primitives;
using Flotilla.Redis.Keys;

namespace Flotilla.Redis.Hashes;

/// <summary>
/// Parses the arguments of the hash commands that name their fields as <c>FIELDS count field…</c>. Redis words its errors differently for
/// each family of these commands. A <c>Try</c> method that returns false has written the error reply.
/// </summary>
internal sealed class FieldArguments(DataRun call)
{
    /// <summary>The latest expiry time that Redis accepts for a field, in the year 4199.</summary>
    private const long LatestMs = (1L << 46) - 1;

    private int _firstAt;
    private int _width = 1;
    private bool _hasExpiryOption;

    /// <summary>The names of the fields, in the order of the arguments.</summary>
    public ReadOnlyMemory<byte>[] Names { get; private set; } = [];

    /// <summary>The log time at which the fields are to expire; null if the command gives none.</summary>
    public long? ExpiresAtMs { get; private set; }

    /// <summary>NX, XX, GT or LT.</summary>
    public ExpiryCondition Condition { get; private set; }

    /// <summary>PERSIST.</summary>
    public bool Persists { get; private set; }

    /// <summary>KEEPTTL.</summary>
    public bool KeepsExpiry { get; private set; }

    /// <summary>FNX or FXX; null for neither.</summary>
    public string? Presence { get; private set; }

    /// <summary>The value that <c>HSETEX</c> gives the field with this index in <see cref="Names"/>.</summary>
    public ReadOnlyMemory<byte> ValueAt(int index) => call[_firstAt + (2 * index) + 1];

    /// <summary>Parses <c>key FIELDS count field…</c>.</summary>
    public bool TryParseFields()
    {
        if (call.Option(2) != "FIELDS")
        {
            return call.Fail("ERR Mandatory argument FIELDS is missing or not at the right position");
        }

        if (!IntegerText.TryParse(call[3].Span, out var count) || count < 1)
        {
            return call.Fail("ERR Number of fields must be a positive integer");
        }

        if (count != call.Count - 4)
        {
            return call.Fail("ERR The `numfields` parameter must match the number of arguments");
        }

        TakeNames(firstAt: 4, (int)count);
        return true;
    }

    /// <summary>Parses <c>key time [NX|XX|GT|LT] FIELDS count field…</c>. The condition may also follow the fields.</summary>
    public bool TryParseExpire(bool isAbsolute, int unitMs)
    {
        if (!TryTime(at: 2, isAbsolute, unitMs))
        {
            return false;
        }

        for (var at = 3; at < call.Count; at++)
        {
            var option = call.Option(at);
            if (option == "FIELDS" && _firstAt == 0 && at + 2 >= call.Count)
            {
                return call.Fail("ERR FIELDS requires at least numfields and one field argument");
            }

            var condition = ExpiryConditions.Of(option);
            Condition |= condition;
            var isValid = option == "FIELDS"
                ? TryFields(ref at, "ERR Parameter `numFields` should be greater than 0")
                : condition != ExpiryCondition.None || FailForUnknown(at);
            if (!isValid)
            {
                return false;
            }
        }

        return RequireFields() && (int.PopCount((int)Condition) <= 1 || call.Fail("ERR Multiple condition flags specified"));
    }

    /// <summary>Parses the options and fields of <c>HSETEX</c> or <c>HGETEX</c>, which may come in any order.</summary>
    public bool TryParseOptions(bool isSet)
    {
        _width = isSet ? 2 : 1;
        for (var at = 2; at < call.Count; at++)
        {
            var option = call.Option(at);
            var isValid = option switch
            {
                "FIELDS" => TryFields(ref at, "ERR invalid number of fields"),
                "EX" or "PX" or "EXAT" or "PXAT" => TryExpiryOption(ref at, option, isSet),
                "KEEPTTL" when isSet => TryExpiryOption(ref at, option, isSet),
                "PERSIST" when !isSet => TryExpiryOption(ref at, option, isSet),
                "FNX" or "FXX" when isSet => TryPresence(option),
                _ => FailForUnknown(at),
            };
            if (!isValid)
            {
                return false;
            }
        }

        return RequireFields();
    }

    // Parses the count and the fields behind the word FIELDS, and moves `at` to the last of them.
    private bool TryFields(ref int at, string invalidCount)
    {
        if (_firstAt != 0)
        {
            return call.Fail("ERR FIELDS keyword specified multiple times");
        }

        if (at + 1 == call.Count)
        {
            return call.FailForCount();
        }

        if (!IntegerText.TryParse(call[at + 1].Span, out var count) || count is < 1 or > int.MaxValue)
        {
            return call.Fail(invalidCount);
        }

        var firstAt = at + 2;
        if (count * _width > call.Count - firstAt)
        {
            return call.Fail("ERR wrong number of arguments");
        }

        TakeNames(firstAt, (int)count);
        at = firstAt + (Names.Length * _width) - 1;
        return true;
    }

    private void TakeNames(int firstAt, int count)
    {
        _firstAt = firstAt;
        Names = [.. Enumerable.Range(0, count).Select(index => call[firstAt + (index * _width)])];
    }

    private bool TryExpiryOption(ref int at, string option, bool isSet)
    {
        if (_hasExpiryOption)
        {
            return call.Fail($"ERR Only one of EX, PX, EXAT, PXAT or {(isSet ? "KEEPTTL" : "PERSIST")} arguments can be specified");
        }

        _hasExpiryOption = true;
        KeepsExpiry = option == "KEEPTTL";
        Persists = option == "PERSIST";
        if (KeepsExpiry || Persists)
        {
            return true;
        }

        at++;
        return at < call.Count
            ? TryTime(at, isAbsolute: option is "EXAT" or "PXAT", unitMs: option is "EX" or "EXAT" ? 1000 : 1)
            : call.Fail("ERR missing expire time");
    }

    private bool TryPresence(string option)
    {
        var isFirst = Presence is null;
        Presence = option;
        return isFirst || call.Fail("ERR Only one of FXX or FNX arguments can be specified");
    }

    private bool TryTime(int at, bool isAbsolute, int unitMs)
    {
        if (!call.TryInteger(call[at], out var time))
        {
            return false;
        }

        if (time < 0)
        {
            return call.Fail("ERR invalid expire time, must be >= 0");
        }

        var records = call.Records;
        if (time > (LatestMs - (isAbsolute ? 0 : records.WallMs)) / unitMs)
        {
            return call.FailForExpiry();
        }

        ExpiresAtMs = isAbsolute ? records.Time.ToLog(time * unitMs) : records.NowMs + (time * unitMs);
        return true;
    }

    private bool RequireFields() => _firstAt != 0 || call.Fail("ERR missing FIELDS argument");

    private bool FailForUnknown(int at) => call.Fail($"ERR unknown argument: {Encoding.Latin1.GetString(call[at].Span)}");
}
