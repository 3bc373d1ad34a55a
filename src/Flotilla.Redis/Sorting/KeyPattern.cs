using Flotilla.Primitives;
using Flotilla.Redis.Hashes;

namespace Flotilla.Redis.Sorting;

/// <summary>
/// The pattern of a <c>BY</c> or <c>GET</c> option of <c>SORT</c>, which looks up a value for each sorted item. The item replaces the
/// <c>*</c>: <c>weight:*</c> names a string, and <c>user:*->age</c> a field of a hash. The pattern <c>#</c> stands for the item itself.
/// </summary>
internal sealed class KeyPattern(ReadOnlyMemory<byte> text)
{
    private const string OtherSlot = "ERR BY and GET of SORT must name valid keys in the slot of the sorted key: "
        + "give them its hash tag, or select another database than 0";

    private const int StepsOfLookup = 16;
    private const int RequestedAhead = 256;

    private readonly int _starAt = text.Span.IndexOf((byte)'*');

    public bool NamesKeys => _starAt >= 0;

    /// <summary>The prefix of all keys that the pattern names.</summary>
    public ReadOnlyMemory<byte> Prefix => text[.._starAt];

    /// <summary>The value for each item, or null.</summary>
    public ReadOnlyMemory<byte>?[] ValuesOf(DataRun call, List<ReadOnlyMemory<byte>> items)
    {
        if (!NamesKeys)
        {
            call.Spend(items.Count);
            return text.Span is [(byte)'#'] ? [.. items] : new ReadOnlyMemory<byte>?[items.Count];
        }

        // The pattern is prefix*suffix, or prefix*suffix->field.
        var afterStar = text[(_starAt + 1)..];
        var arrowAt = afterStar.Span.IndexOf("->"u8);
        var namesField = arrowAt >= 0 && arrowAt + 2 < afterStar.Length;
        var suffix = namesField ? afterStar[..arrowAt] : afterStar;
        var field = namesField ? afterStar[(arrowAt + 2)..] : default;
        var keys = new List<byte[]>();
        foreach (var item in items)
        {
            call.Spend(StepsOfLookup);
            call.SpendRead(text.Length + item.Length);
            byte[] key = [.. Prefix.Span, .. item.Span, .. suffix.Span];
            if (call.Records is { IsDatabase: false, Level: >= FormatLevel.SeparateDatabases }
                && RedisDatabase.RefusalOf(key) is { } refusal)
            {
                throw new CommandInterruptedException($"ERR {refusal}");
            }

            if (!call.Records.MayUse(key))
            {
                throw new CommandInterruptedException(OtherSlot);
            }

            keys.Add(key);
        }

        return FindAll(call, keys, field);
    }

    // When a record is on disk, this also prefetches the following ones. Otherwise the command would be rerun for each.
    private static ReadOnlyMemory<byte>?[] FindAll(DataRun call, List<byte[]> keys, ReadOnlyMemory<byte> field)
    {
        var values = new ReadOnlyMemory<byte>?[keys.Count];
        for (var i = 0; i < keys.Count; i++)
        {
            try
            {
                values[i] = Find(call, keys[i], field);
            }
            catch (CommandInterruptedException interrupted) when (interrupted.Error is null)
            {
                call.Records.Prefetch(keys.Skip(i).Take(RequestedAhead));
                throw;
            }
        }

        return values;
    }

    private static ReadOnlyMemory<byte>? Find(DataRun call, byte[] key, ReadOnlyMemory<byte> field)
    {
        if (!call.Records.TryFind(key, out var record))
        {
            return null;
        }

        call.SpendRead(record.Value.Length);
        if (!field.IsEmpty)
        {
            return Hash.Of(call, key, in record)?.Find(field);
        }

        return RecordTypes.Of(record.Value.Span) == RecordType.String ? record.Value : default(ReadOnlyMemory<byte>?);
    }
}
