using System.Buffers.Binary;
using System.Globalization;
using System.Text;
using Flotilla.Cli.Output;
using Flotilla.Server;
using Flotilla.Server.Requests;
using Flotilla.Shards.Hosting;
using Flotilla.Topology;

namespace Flotilla.Cli.Load;

/// <summary>The format of records.</summary>
internal enum RecordFormat
{
    /// <summary>Key, tab, value; one record a line; without escapes.</summary>
    Tsv,

    /// <summary>
    /// JSON objects with <c>key</c> and <c>value</c>: one on each line, as <c>scan --output json</c> writes them, or a document.
    /// </summary>
    Json,

    /// <summary>A table as spreadsheets save it: cells may be quoted, and the first row names the columns.</summary>
    Csv,
}

/// <summary>A record of the input, or an error in a line.</summary>
/// <param name="Line">The number of its last line, from 1; of the record itself if <see cref="RecordReader.Unit"/> says so.</param>
/// <param name="Key">The key.</param>
/// <param name="Value">The value.</param>
/// <param name="Problem">What was expected instead, or null.</param>
/// <param name="Expiry">When the record expires.</param>
/// <param name="Remark">What people must know of how it was read; the same text for all such records.</param>
internal readonly record struct InputRecord(
    long Line, byte[] Key, byte[] Value, string? Problem = null, Expiry Expiry = default, string? Remark = null)
{
    /// <summary>
    /// The error, or null. In every format, the summary that a scan prints for a collection is an error, so that it is not stored as a
    /// string.
    /// </summary>
    public string? Problem { get; init; } = Problem ?? (ShownValue.IsSummary(Value) ? $"it {TypeNotice.OnlySummary}" : null);

    /// <summary>Whether the value is empty, in a format that writes a missing value in the same way.</summary>
    public bool MayLackValue { get; init; }

    /// <summary>Whether the record had a lease in etcd, whose end the input does not give.</summary>
    public bool HasLease { get; init; }

    /// <summary>The members of the record's JSON object that are not stored; null for other formats.</summary>
    public IReadOnlyList<string>? Unstored { get; init; }
}

/// <summary>Reads the records of a text one by one. Memory is bounded by the longest record allowed.</summary>
internal abstract class RecordReader : IDisposable
{
    /// <summary>
    /// The longest line of a record. JSON escapes a byte in at most six bytes, or seven inside the nested JSON of a hash.
    /// </summary>
    internal const int MaxLineBytes = (7 * (ReplicaOptions.LongestKeyBytes + ReplicaOptions.LongestValueBytes)) + 4096;

    private const int MaxUnstoredNames = 20;
    private const int MaxReadAheadBytes = 8 << 20;
    private const int RecordOverheadBytes = 100;

    private readonly Dictionary<string, long> _remarks = [with(StringComparer.Ordinal)];
    private readonly SortedSet<string> _unstored = [with(StringComparer.Ordinal)];
    private readonly Queue<InputRecord> _readAhead = new();
    private long _records;
    private long _emptyValues;
    private bool _firstValueIsEmpty;
    private InputRecord _last;
    private string? _totalRemark;

    /// <summary>The format and encoding, for people.</summary>
    public abstract string Form { get; }

    /// <summary>True if the first line could be a title instead of a record.</summary>
    protected bool MayHaveTitle { get; init; }

    /// <summary>True if the records are rows of a table, the last of which could be a total.</summary>
    protected virtual bool HasRows => false;

    /// <summary>What <see cref="InputRecord.Line"/> counts.</summary>
    public virtual string Unit => "line";

    /// <summary>Notes for the user about input that could have been read differently.</summary>
    public virtual IEnumerable<string> Remarks
    {
        get
        {
            if (_firstValueIsEmpty && _emptyValues == 1 && _records > 1)
            {
                yield return "the first line is stored as a record, too, but is the only one without a value: delete it if it is a title";
            }

            if (_totalRemark is not null)
            {
                yield return _totalRemark;
            }

            foreach (var (remark, count) in _remarks)
            {
                yield return string.Create(CultureInfo.InvariantCulture, $"{count:N0} records: {remark}");
            }

            if (_unstored.Count > 0)
            {
                yield return $"these members are not stored: {string.Join(", ", _unstored)}";
            }
        }
    }

    /// <summary>Checksum of all records read so far, to notice a changed input.</summary>
    public uint Digest { get; private set; }

    /// <summary>Opens an input, and detects the format and encoding that are not given.</summary>
    /// <param name="input">The input, at its beginning.</param>
    /// <param name="name">The input's name, which may show the format; <c>-</c> for none.</param>
    /// <param name="givenFormat">The format, if the user gave one.</param>
    /// <param name="encoding">The encoding, if the user gave one.</param>
    /// <param name="cancel">Stops reading.</param>
    /// <exception cref="IOException">The format can't be detected.</exception>
    public static async Task<RecordReader> OpenAsync(
        Stream input, string name, RecordFormat? givenFormat, string? encoding, CancellationToken cancel)
    {
        var text = await InputText.OpenAsync(input, encoding, cancel);
        if (givenFormat is RecordFormat.Tsv)
        {
            return new LineReader(text, isJson: false, isSure: true);
        }

        var expectedFormat = givenFormat ?? FormatOf(name);
        var (isJson, hasRecordOnEachLine) = DocumentReader.DetectFormat(text.Head);

        // Content that looks like JSON is read as JSON, unless the user has given a format or the file's name says tab-separated.
        var isDetectedAsJson = isJson && givenFormat is null && expectedFormat is not RecordFormat.Tsv;
        if (expectedFormat == RecordFormat.Json || isDetectedAsJson)
        {
            var isDocument = isJson && !hasRecordOnEachLine;
            return isDocument ? new DocumentReader(text) : new LineReader(text, isJson: true, isSure: true);
        }

        var firstRow = FirstRow(text.Head);
        var header = TableHeader.Find(text.Head);

        // An odd number of quotes means that a quoted key continues on the next line.
        var isKeyUnfinished = header is null && firstRow.StartsWith('"') && int.IsOddInteger(firstRow.AsSpan().Count('"'));
        if (firstRow.Contains('\t') || isKeyUnfinished)
        {
            // A file of keys, tabs and values may begin with a record whose key is "key". So a header row alone does not make it a table:
            // the file's name must say CSV too, or the user must ask for CSV.
            var isTable = givenFormat == RecordFormat.Csv || (expectedFormat == RecordFormat.Csv && header is not null);
            return isTable
                ? new TableReader(text, header ?? TableHeader.Unnamed) { MayHaveTitle = header is null }
                : new LineReader(text, isJson: false, isSure: false) { MayHaveTitle = true };
        }

        if (header is not null)
        {
            return new TableReader(text, header);
        }

        if (expectedFormat != RecordFormat.Csv || string.IsNullOrWhiteSpace(firstRow))
        {
            return new LineReader(text, isJson: false, isSure: false);
        }

        throw new IOException(
            $"the first row of a table must name its columns, key and value among them, and it is '{Printable.Field(firstRow)}'. "
            + "Add such a row.");
    }

    /// <summary>The first line that has more than tabs; empty if there is none.</summary>
    private static string FirstRow(ReadOnlySpan<byte> head)
    {
        foreach (var line in head.SplitAny("\r\n"u8))
        {
            if (head[line].ContainsAnyExcept((byte)'\t'))
            {
                return Encoding.UTF8.GetString(head[line]);
            }
        }

        return "";
    }

    /// <summary>The format by the file's name, or null.</summary>
    private static RecordFormat? FormatOf(string file)
    {
        var name = file.ToLowerInvariant();
        return Path.GetExtension(name.EndsWith(".gz", StringComparison.Ordinal) ? name[..^3] : name) switch
        {
            ".tsv" or ".tab" or ".txt" => RecordFormat.Tsv,
            ".json" or ".jsonl" or ".ndjson" => RecordFormat.Json,
            ".csv" => RecordFormat.Csv,
            _ => null,
        };
    }

    /// <summary>
    /// Reads ahead to the first value, to recognize an export of nothing but keys before any of it is stored. Of a long input, only the
    /// beginning is judged. Call it before <see cref="ReadAsync"/>, which still returns all records.
    /// </summary>
    /// <returns>The number of records that were read, if none of them has a value; otherwise 0.</returns>
    /// <exception cref="IOException">The input can't be read further.</exception>
    public async Task<int> CountKeysOnlyAsync(CancellationToken cancel)
    {
        var keys = 0;
        var bytes = 0;
        while (bytes < MaxReadAheadBytes && await ParseAsync(cancel) is { } record)
        {
            _readAhead.Enqueue(record);
            bytes += record.Key.Length + record.Value.Length + RecordOverheadBytes;
            if (record is { Problem: null, MayLackValue: false })
            {
                return 0;
            }

            keys += record.Problem is null ? 1 : 0;
        }

        return keys;
    }

    /// <summary>The next record, or null at the end.</summary>
    /// <exception cref="IOException">The input can't be read further.</exception>
    public async ValueTask<InputRecord?> ReadAsync(CancellationToken cancel)
    {
        var next = _readAhead.TryDequeue(out var waiting) ? waiting : await ParseAsync(cancel);
        if (next is { Problem: null } record)
        {
            Count(record);
        }

        if (next is null && HasRows && _records > 1)
        {
            _totalRemark = TotalRow.Remark(_last);
        }

        return next;
    }

    /// <summary>Frees the text; the input stays open.</summary>
    public abstract void Dispose();

    /// <summary>Reads the next record, or null at the end.</summary>
    protected abstract ValueTask<InputRecord?> NextAsync(CancellationToken cancel);

    private async ValueTask<InputRecord?> ParseAsync(CancellationToken cancel)
    {
        try
        {
            return await NextAsync(cancel);
        }
        catch (InvalidDataException damage)
        {
            throw new IOException(InputText.Damaged, damage);
        }
    }

    /// <summary>Adds a valid record to the <see cref="Digest"/>, and to the statistics behind the <see cref="Remarks"/>.</summary>
    private void Count(in InputRecord record)
    {
        _last = record;
        Digest = AddToDigest(Digest, record);
        if (MayHaveTitle && record.Value.AsSpan().Trim("\t "u8).IsEmpty)
        {
            _emptyValues++;
            _firstValueIsEmpty |= _records == 0;
        }

        _records++;
        if (record.Remark is { } remark)
        {
            _remarks[remark] = _remarks.GetValueOrDefault(remark) + 1;
        }

        foreach (var name in record.Unstored ?? [])
        {
            if (_unstored.Count < MaxUnstoredNames)
            {
                _ = _unstored.Add(Lifetime.Shown(name));
            }
        }
    }

    private static uint AddToDigest(uint digest, in InputRecord record)
    {
        Span<byte> length = stackalloc byte[sizeof(int)];
        BinaryPrimitives.WriteInt32LittleEndian(length, record.Key.Length);
        digest = Crc32C.Compute(digest, length);
        digest = Crc32C.Compute(digest, record.Key);
        return Crc32C.Compute(digest, record.Value);
    }
}
