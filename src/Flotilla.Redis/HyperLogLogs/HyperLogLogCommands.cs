using Flotilla.Data;
using Flotilla.Redis.Elements;

namespace Flotilla.Redis.HyperLogLogs;

/// <summary>
/// <c>PFADD</c>, <c>PFCOUNT</c> and <c>PFMERGE</c>. Redis's <c>PFCOUNT</c> caches its result in the value. Flotilla's does not, so that the
/// command stays a read.
/// </summary>
internal static class HyperLogLogCommands
{
    private const string OtherString = "WRONGTYPE Key is not a valid HyperLogLog string value.";
    private const string Corrupt = "INVALIDOBJ Corrupted HLL object detected";

    /// <summary>The steps for one pass over all registers.</summary>
    private const int StepsPerPass = 256;

    public static void Add(DataRun call)
    {
        var sketch = new HyperLogLog(stackalloc byte[HyperLogLog.Size]);
        if (!TryMerge(call, 1, sketch, out var old))
        {
            return;
        }

        var hasChanged = old is null;
        for (var at = 2; at < call.Count; at++)
        {
            call.Spend(1 + (call[at].Length / Members.BytesOfStep));
            hasChanged |= sketch.Add(call[at].Span);
        }

        if (!hasChanged || TrySave(call, old, sketch, IsDense(old)))
        {
            call.Reply.Number(hasChanged ? 1 : 0);
        }
    }

    public static void Count(DataRun call)
    {
        var union = new HyperLogLog(stackalloc byte[HyperLogLog.Size]);
        for (var at = 1; at < call.Count; at++)
        {
            if (!TryMerge(call, at, union, out _))
            {
                return;
            }
        }

        call.Spend(StepsPerPass);
        call.Reply.Number(union.Estimate());
    }

    public static void Merge(DataRun call)
    {
        var union = new HyperLogLog(stackalloc byte[HyperLogLog.Size]);
        if (!TryMerge(call, 1, union, out var old))
        {
            return;
        }

        var isDense = IsDense(old);
        for (var at = 2; at < call.Count; at++)
        {
            if (!TryMerge(call, at, union, out var source))
            {
                return;
            }

            isDense |= IsDense(source);
        }

        if (TrySave(call, old, union, isDense))
        {
            call.Reply.Ok();
        }
    }

    private static bool IsDense(Record? record) => record is { } stored && HyperLogLogFormat.IsDense(stored.Value.Span);

    /// <summary>
    /// Merges the HyperLogLog under an argument's key into another one. A missing key counts as empty. Returns false after writing an
    /// error.
    /// </summary>
    private static bool TryMerge(DataRun call, int at, HyperLogLog into, out Record? record)
    {
        if (!call.TryFindText(at, out record))
        {
            return false;
        }

        call.Spend(record is null ? 1 : StepsPerPass);
        if (record is not { Value: var value })
        {
            return true;
        }

        if (!HyperLogLogFormat.Has(value.Span))
        {
            return call.Fail(OtherString);
        }

        return HyperLogLogFormat.TryMerge(value.Span, into.Registers) || call.Fail(Corrupt);
    }

    private static bool TrySave(DataRun call, Record? old, HyperLogLog sketch, bool isDense)
    {
        call.Spend(StepsPerPass);
        return call.TryPut(call[1], HyperLogLogFormat.Write(sketch.Registers, isDense), old?.ExpiresAtMs ?? 0, old?.Value.Length ?? 0);
    }
}
