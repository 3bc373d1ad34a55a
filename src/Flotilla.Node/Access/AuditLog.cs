using System.Collections.Concurrent;
using System.Globalization;
using System.Net;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Disk;
using Flotilla.Machines.Sockets;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Access;

/// <summary>
/// Writes one line of JSON for each change of the cluster or its users, and for each refusal: who, from where, what, and the result.
/// It never holds values, tokens or keys of certificates. A full file is renamed, and the oldest is deleted. While the file can't be
/// written, the lines go to the process's log. Thread-safe.
/// </summary>
/// <param name="path">The file; null to write the lines to the process's log.</param>
/// <param name="log">Gets the lines without a file, and errors.</param>
public sealed partial class AuditLog(string? path, ILogger log) : IDisposable
{
    /// <summary>The length at which a file is full.</summary>
    public const long MaxBytes = 16 << 20;

    /// <summary>How many full files are kept.</summary>
    public const int Kept = 4;

    /// <summary>How many refusals per second get their own line, so that unauthenticated clients can't flood the audit log.</summary>
    public const int MostRefusals = 20;

    private const int MaxTextChars = 300;
    private const int MaxWaitingLines = 1000;

    private readonly Lock _fileLock = new();
    private readonly Lock _countersLock = new(); // Never held while the file is used.
    private readonly Dictionary<string, long> _suppressed = new(StringComparer.Ordinal); // Refusals without a line, counted by result.
    private readonly ConcurrentQueue<byte[]> _waiting = new();
    private readonly ILogFile? _file = path is null ? null : Machine.Current.OpenLog(path, MaxBytes, Kept);
    private ITimer? _endOfSecond;
    private int _isStoreScheduled; // 1 while a call of StoreWaiting is queued in the thread pool.
    private string? _problem;
    private long _currentSecond;
    private long _refusalsThisSecond;

    /// <summary>Why the file can't be written, with the remedy; null if it can. Tries again after a failure.</summary>
    public string? Problem
    {
        get
        {
            lock (_fileLock)
            {
                if (_problem is not null)
                {
                    TryAppend([]); // An empty write tests the file, and updates _problem.
                }

                return _problem;
            }
        }
    }

    /// <summary>
    /// Writes a line for a refusal. Above <see cref="MostRefusals"/> a second, only their number is written, when the second ends.
    /// </summary>
    /// <inheritdoc cref="Write"/>
    public void Refuse(string? who, IPAddress? from, string what, byte[]? key, string result, string? detail)
    {
        lock (_countersLock)
        {
            var (second, msIntoSecond) = Math.DivRem(Machine.Current.NowMs, 1000);
            _refusalsThisSecond = second == _currentSecond ? _refusalsThisSecond + 1 : 1;
            _currentSecond = second;
            if (_refusalsThisSecond > MostRefusals)
            {
                if (_suppressed.Count == 0)
                {
                    _endOfSecond = Machine.Current.After(TimeSpan.FromMilliseconds(1000 - msIntoSecond), WriteSuppressedCounts);
                }

                _suppressed[result] = _suppressed.GetValueOrDefault(result) + 1;
                return;
            }
        }

        Write(who, from, Truncate(what), key, result, detail is null ? null : Truncate(detail));
    }

    /// <summary>Writes a line for a request or connection that is refused before its permissions are checked.</summary>
    /// <param name="who">The identity in the certificate; null if there is none.</param>
    /// <param name="from">The client's address; null if unknown.</param>
    /// <param name="what">What was requested.</param>
    /// <param name="reason">Why it is refused.</param>
    public void Refuse(Identity? who, IPAddress? from, string what, string? reason) =>
        Refuse(who?.ToString(), from, what, null, "refused", reason);

    /// <summary>Writes a line to the audit log.</summary>
    /// <param name="who">The caller; null if anonymous.</param>
    /// <param name="from">The client's address; null if unknown.</param>
    /// <param name="what">What was requested.</param>
    /// <param name="key">The key or prefix concerned; null for none.</param>
    /// <param name="result">The result of the request.</param>
    /// <param name="detail">Further details, or null.</param>
    public void Write(string? who, IPAddress? from, string what, byte[]? key, string result, string? detail = null)
    {
        var line = new MemoryStream();
        using (var json = new Utf8JsonWriter(line, new JsonWriterOptions { Encoder = JavaScriptEncoder.Default }))
        {
            json.WriteStartObject();
            json.WriteString("time"u8, Machine.Current.GetUtcNow().ToString("yyyy-MM-ddTHH:mm:ss.fffZ", CultureInfo.InvariantCulture));
            json.WriteString("who"u8, who ?? "nobody");
            json.WriteString("from"u8, (from is { IsIPv4MappedToIPv6: true } ? from.MapToIPv4() : from)?.ToString());
            json.WriteString("what"u8, what);
            if (key is not null)
            {
                json.WriteString("key"u8, Truncate(Encoding.UTF8.GetString(key)));
            }

            json.WriteString("result"u8, result);
            if (detail is not null)
            {
                json.WriteString("detail"u8, detail);
            }

            json.WriteEndObject();
        }

        if (EventLoop.Current is null)
        {
            Store(line.ToArray());
        }
        else
        {
            StoreLater(line.ToArray());
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _endOfSecond?.Dispose();
        WriteSuppressedCounts();
        lock (_fileLock)
        {
            StoreWaiting();
            _file?.Dispose();
        }
    }

    private static string Truncate(string text) => text.Length <= MaxTextChars ? text : text[..MaxTextChars] + "…";

    private void WriteSuppressedCounts()
    {
        // Takes the file's lock, so that a shutdown waits for these lines.
        lock (_fileLock)
        {
            KeyValuePair<string, long>[] counts;
            lock (_countersLock)
            {
                counts = [.. _suppressed];
                _suppressed.Clear();
            }

            foreach (var (result, count) in counts)
            {
                Write(null, null, $"{count} more requests", null, result);
            }
        }
    }

    private void Store(byte[] jsonLine)
    {
        lock (_fileLock)
        {
            if (path is not null && TryAppend([.. jsonLine, (byte)'\n']))
            {
                return;
            }
        }

        WriteToProcessLog(jsonLine);
    }

    /// <summary>Queues a line for the thread pool to store, in order, because an event loop must not wait for the disk.</summary>
    private void StoreLater(byte[] jsonLine)
    {
        if (_waiting.Count >= MaxWaitingLines)
        {
            WriteToProcessLog(jsonLine);
            return;
        }

        _waiting.Enqueue(jsonLine);
        if (Interlocked.Exchange(ref _isStoreScheduled, 1) == 0)
        {
            _ = Machine.Current.Pool.Run(StoreWaiting);
        }
    }

    private void StoreWaiting()
    {
        lock (_fileLock)
        {
            _ = Interlocked.Exchange(ref _isStoreScheduled, 0);
            while (_waiting.TryDequeue(out var jsonLine))
            {
                Store(jsonLine);
            }
        }
    }

    private void WriteToProcessLog(byte[] jsonLine)
    {
        if (log.IsEnabled(LogLevel.Information))
        {
            Line(log, Encoding.UTF8.GetString(jsonLine));
        }
    }

    private bool TryAppend(byte[] line)
    {
        try
        {
            _file!.Append(line);
            _problem = null;
            return true;
        }
        catch (IOException e)
        {
            var problem = NoSpace.ReasonOf(e);
            if (_problem != problem)
            {
                _problem = problem;
                Failed(log, path!, problem);
            }

            return false;
        }
    }

    [LoggerMessage(3020, LogLevel.Information, "Audit: {Line}")]
    private static partial void Line(ILogger log, string line);

    [LoggerMessage(3021, LogLevel.Warning, "The audit log {Path} can't be written, so its lines go into this log: {Reason}.")]
    private static partial void Failed(ILogger log, string path, string reason);
}
