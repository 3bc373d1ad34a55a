using System.Collections.Immutable;
using System.Globalization;
using System.Text;
using Flotilla.Raft;
using Flotilla.Storage;
using Flotilla.Topology;

namespace Flotilla.Node.Replicas.Memory;

/// <summary>
/// Remembers how much working memory other nodes have (their budgets), even across a restart. A leader must not commit a command that is
/// too large for a member that is down, because that member has to apply the command when it returns. Thread-safe.
/// </summary>
/// <remarks>The file has a line with its version and the CRC-32C of the rest, and then a line <c>NODE BYTES</c> for each node.</remarks>
internal sealed class MemberBudgets : PeriodicTask
{
    private const int Version = 1;

    private static readonly TimeSpan Pause = TimeSpan.FromMinutes(1);

    private readonly HintFile _file;
    private volatile ImmutableDictionary<string, long> _known;
    private ImmutableDictionary<string, long> _stored;

    /// <summary>Reads the file. One that can't be read counts as empty.</summary>
    public MemberBudgets(HintFile file)
        : base("storing the memory limits of other nodes")
    {
        _file = file;
        _stored = Read(file);
        _known = _stored;
    }

    /// <summary>A node's last reported budget in bytes; null if it was never heard.</summary>
    public long? Of(NodeId node) => _known.TryGetValue(node.Value, out var bytes) ? bytes : null;

    /// <summary>A node has reported its budget. One thread at a time; it does not wait for the disk.</summary>
    public void Learn(NodeId node, long bytes)
    {
        if (_known.GetValueOrDefault(node.Value) != bytes)
        {
            _known = _known.SetItem(node.Value, bytes);
            Wake();
        }
    }

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        var known = _known;
        if (known != _stored)
        {
            var lines = string.Concat(known.Select(static budget => $"{budget.Key} {budget.Value}\n").Order(StringComparer.Ordinal));
            _file.Write(Encoding.UTF8.GetBytes($"{HeaderOf(lines)}\n{lines}"));
            _stored = known;
        }

        return new(Pause);
    }

    private static string HeaderOf(string lines) => $"{Version} {Crc32C.Compute(0, Encoding.UTF8.GetBytes(lines)):x8}";

    private static ImmutableDictionary<string, long> ParseLines(string lines) => lines
        .Split('\n', StringSplitOptions.RemoveEmptyEntries)
        .Select(static line => line.Split(' '))
        .Select(static fields => (Node: fields[0], Bytes: long.Parse(fields[1], CultureInfo.InvariantCulture)))
        .ToImmutableDictionary(static budget => budget.Node, static budget => budget.Bytes, StringComparer.Ordinal);

    private static ImmutableDictionary<string, long> Read(HintFile file)
    {
        try
        {
            if (Encoding.UTF8.GetString(file.Read()).Split('\n', 2) is [var header, var lines] && header == HeaderOf(lines))
            {
                return ParseLines(lines);
            }
        }
        catch (IOException)
        {
            // Without the file, each member counts as the smallest possible node until it reports its budget again.
        }

        return ImmutableDictionary.Create<string, long>(StringComparer.Ordinal);
    }
}
