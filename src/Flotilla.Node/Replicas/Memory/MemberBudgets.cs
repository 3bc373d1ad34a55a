using System.Collections.Immutable;
using System.Globalization;
using System.Text;
using Flotilla.Raft;
using Flotilla.Storage;
using Flotilla.Topology;

namespace Flotilla.Node.Replicas.Memory;

/// <summary>
/// Remembers how much working memory other nodes have, even across a restart, because an absent member must be able to apply what is
/// committed meanwhile. Thread-safe.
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
            var lines = string.Concat(known.Select(static one => $"{one.Key} {one.Value}\n").Order(StringComparer.Ordinal));
            _file.Write(Encoding.UTF8.GetBytes($"{HeadOf(lines)}\n{lines}"));
            _stored = known;
        }

        return new(Pause);
    }

    private static string HeadOf(string lines) => $"{Version} {Crc32C.Compute(0, Encoding.UTF8.GetBytes(lines)):x8}";

    private static ImmutableDictionary<string, long> Read(HintFile file)
    {
        try
        {
            if (Encoding.UTF8.GetString(file.Read()).Split('\n', 2) is [var head, var lines] && head == HeadOf(lines))
            {
                return lines.Split('\n', StringSplitOptions.RemoveEmptyEntries).Select(static line => line.Split(' '))
                    .ToImmutableDictionary(
                        static line => line[0], static line => long.Parse(line[1], CultureInfo.InvariantCulture), StringComparer.Ordinal);
            }
        }
        catch (IOException)
        {
            // The members count as small until they report again.
        }

        return ImmutableDictionary.Create<string, long>(StringComparer.Ordinal);
    }
}
