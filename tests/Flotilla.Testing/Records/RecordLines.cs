using Flotilla.Data;
using Record = Flotilla.Data.Record;
using Version = Flotilla.Data.Version;

namespace Flotilla.Testing.Records;

/// <summary>Records as lines of text, to compare them within one process.</summary>
public static class RecordLines
{
    /// <summary>One record.</summary>
    public static string Of(Record record) => Line(record.Key.Span, record.Value.Span, record.Version, record.ExpiresAtMs);

    /// <summary>The records with a prefix, from a key on; null if some must come from the disk.</summary>
    public static List<string>? Of(IRecordView view, ReadOnlySpan<byte> prefix = default, ReadOnlySpan<byte> from = default)
    {
        var writer = new Writer([]);
        return view.VisitKnown(prefix, from, ref writer) is null ? writer.Lines : null;
    }

    private static string Line(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        var hash = default(HashCode);
        hash.AddBytes(value);
        return $"{Convert.ToHexString(key)} {value.Length} {hash.ToHashCode():x} {version} {expiresAtMs}";
    }

    private readonly record struct Writer(List<string> Lines) : IRecordVisitor
    {
        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            Lines.Add(Line(key, value, version, expiresAtMs));
            return true;
        }
    }
}
