using Flotilla.Data;

namespace Flotilla.Redis.Strings;

/// <summary>SET and its relatives, which write a whole string or its expiry.</summary>
internal static class StringWrites
{
    private enum Condition
    {
        None = 0,
        IsAbsent = 1,
        IsPresent = 2,
        IsEqual = 3,
    }

    public static void Set(DataRun call)
    {
        if (!TryOptions(call, isSet: true, out var options) || !TryExpiry(call, in options, out var expiresAtMs))
        {
            return;
        }

        // SET overwrites a value of any type. But GET and IFEQ read the old value, so they need a string.
        if (options.WantsOld && !call.TryFindText(1, out _))
        {
            return;
        }

        Record? old = call.Records.TryFind(call[1], out var found) ? found : null;
        if (options.Condition == Condition.IsEqual && !call.TryFindText(1, out _))
        {
            return;
        }

        var conditionHolds = options.Condition switch
        {
            Condition.IsAbsent => old is null,
            Condition.IsPresent => old is not null,
            Condition.IsEqual => old is { } stored && stored.Value.Span.SequenceEqual(options.Expected.Span),
            _ => true,
        };
        if (options.KeepsExpiry)
        {
            expiresAtMs = old?.ExpiresAtMs ?? 0;
        }

        if (conditionHolds && !call.TryPut(call[1], call[2], expiresAtMs))
        {
            return;
        }

        if (options.WantsOld)
        {
            call.Reply.ValueOf(in old);
        }
        else if (conditionHolds)
        {
            call.Reply.Ok();
        }
        else
        {
            call.Reply.Null();
        }
    }

    /// <summary>SETEX and PSETEX.</summary>
    public static void SetWithExpiry(DataRun call)
    {
        var options = new Options { Unit = call.Option(0) == "SETEX" ? "EX" : "PX", Time = call[2] };
        if (TryExpiry(call, in options, out var expiresAtMs) && call.TryPut(call[1], call[3], expiresAtMs))
        {
            call.Reply.Ok();
        }
    }

    public static void SetIfAbsent(DataRun call)
    {
        if (call.Records.TryFind(call[1], out _))
        {
            call.Reply.Number(0);
        }
        else if (call.TryPut(call[1], call[2], 0))
        {
            call.Reply.Number(1);
        }
    }

    public static void GetSet(DataRun call)
    {
        if (call.TryFindText(1, out var old) && call.TryPut(call[1], call[2], 0))
        {
            call.Reply.ValueOf(in old);
        }
    }

    public static void GetWithExpiry(DataRun call)
    {
        if (!TryOptions(call, isSet: false, out var options) || !call.TryFindText(1, out var text))
        {
            return;
        }

        if (text is not { } stored)
        {
            call.Reply.Null();
        }
        else if (TryExpiry(call, in options, out var expiresAtMs))
        {
            call.Reply.ValueOf(in text);
            var changesExpiry = options.Unit is not null || (options.Persists && stored.ExpiresAtMs != 0);
            if (changesExpiry)
            {
                call.Put(call[1], stored.KeepValue(), expiresAtMs);
            }
        }
    }

    /// <summary>
    /// Parses the options of <c>SET</c>, which start at argument 3, or of <c>GETEX</c>, which start at 2. Redis lets an option repeat, but
    /// not contradict another one. Returns false after writing an error.
    /// </summary>
    private static bool TryOptions(DataRun call, bool isSet, out Options options)
    {
        options = default;
        for (var at = isSet ? 3 : 2; at < call.Count; at++)
        {
            var isLast = at == call.Count - 1;
            switch (call.Option(at))
            {
                case "NX" when isSet && options.Condition is Condition.None or Condition.IsAbsent:
                    options.Condition = Condition.IsAbsent;
                    break;
                case "XX" when isSet && options.Condition is Condition.None or Condition.IsPresent:
                    options.Condition = Condition.IsPresent;
                    break;
                case "IFEQ" when isSet && !isLast && options.Condition is Condition.None or Condition.IsEqual:
                    options.Condition = Condition.IsEqual;
                    options.Expected = call[++at];
                    break;
                case "GET" when isSet:
                    options.WantsOld = true;
                    break;
                case "KEEPTTL" when isSet && options.Unit is null:
                    options.KeepsExpiry = true;
                    break;
                case "PERSIST" when !isSet && options.Unit is null:
                    options.Persists = true;
                    break;
                case ("EX" or "PX" or "EXAT" or "PXAT") and var unit when !isLast && options.AllowsExpiryIn(unit):
                    options.Unit = unit;
                    options.Time = call[++at];
                    break;
                default:
                    return call.Fail(DataErrors.Syntax);
            }
        }

        return true;
    }

    private static bool TryExpiry(DataRun call, in Options options, out long expiresAtMs)
    {
        expiresAtMs = 0;
        if (options.Unit is not { } unit)
        {
            return true;
        }

        if (!call.TryInteger(options.Time, out var time))
        {
            return false;
        }

        var unitMs = unit is "EX" or "EXAT" ? 1000 : 1;
        var isAbsolute = unit is "EXAT" or "PXAT";
        var fromMs = isAbsolute ? 0 : call.Records.NowMs;
        if (time <= 0 || time > (long.MaxValue - fromMs) / unitMs)
        {
            return call.FailForExpiry();
        }

        expiresAtMs = isAbsolute ? call.Records.Time.ToLog(time * unitMs) : fromMs + (time * unitMs);
        return true;
    }

    private record struct Options
    {
        public Condition Condition;
        public ReadOnlyMemory<byte> Expected;
        public bool WantsOld;
        public bool KeepsExpiry;
        public bool Persists;
        public string? Unit; // EX, PX, EXAT or PXAT
        public ReadOnlyMemory<byte> Time;

        /// <summary>Whether no earlier option contradicts an expiry with this unit.</summary>
        public readonly bool AllowsExpiryIn(string unit) => !KeepsExpiry && !Persists && (Unit is null || Unit == unit);
    }
}
