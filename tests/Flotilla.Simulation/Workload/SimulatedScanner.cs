using Flotilla.Calls;
using Flotilla.Data;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Simulation.Workload;

/// <summary>
/// Lists the keys of all shards page by page, like a gateway. Each page combines one page from every shard that owns slots. Slots
/// that were being moved are requested again, until each slot is in one page (docs/internals/sharding.md). For each key, the page shows its
/// value or that it is missing. The history records this as a read between the request of the page and now.
/// </summary>
internal sealed class SimulatedScanner
{
    private const long GiveUpUs = 3_000_000;
    private static readonly string[] Prefixes = ["", "", "r", "c", "x", "r1"];

    private readonly World _world;
    private readonly Workload _workload;
    private readonly Chance _chance;
    private readonly Requester _requester;
    private readonly Routes _routes;
    private readonly string _name;
    private readonly double _pauseUs;

    /// <summary>Creates a scanner, which does nothing yet.</summary>
    public SimulatedScanner(World world, Workload workload, int number, Chance chance)
    {
        _world = world;
        _workload = workload;
        _chance = chance;
        _requester = new Requester(world, workload, chance.Fork());
        _routes = new Routes(world, chance.Fork(), number);
        _name = $"s{number}";
        _pauseUs = chance.Between(200_000, 3_000_000);
    }

    /// <summary>Waits, then begins the next listing.</summary>
    public void Next() => _world.Scheduler.After(_chance.Exponential(_pauseUs), () =>
    {
        if (!_workload.Stopping)
        {
            Begin(new ScanRequest(
                default,
                Keys.Bytes(_chance.Pick(Prefixes)),
                _chance.Hit(0.5) ? 1000 : 1 + _chance.Below(20),
                _chance.Hit(0.5) ? 1 << 20 : 200 + _chance.Below(2000)));
        }
    });

    private void Begin(ScanRequest request)
    {
        var prefix = Keys.Text(request.Prefix);
        var page = new Page(
            request,
            _world.Scheduler.NowUs,
            [.. _workload.Filled.Where(f => f.Key.StartsWith(prefix, StringComparison.Ordinal))]);
        SendRequest(page);
    }

    // Asks all owners at once. When all have answered, asks again for the missing slots.
    private void SendRequest(Page page)
    {
        var owners = _routes.OwnersOf(page.Missing);
        var open = owners.Count;
        foreach (var shard in owners)
        {
            var waits = true;
            var node = _workload.LeaderHint(shard) is { } leader && _chance.Hit(0.8) ? leader : _chance.Pick(_world.Nodes);
            _requester.Scan(_name, shard, node, page.Request, answer =>
            {
                if (waits)
                {
                    waits = false;
                    page.Take(answer);
                    if (--open == 0)
                    {
                        Advance(page);
                    }
                }
            });
        }

        if (open == 0)
        {
            Advance(page);
        }
    }

    private void Advance(Page page)
    {
        if (page.Missing.IsEmpty)
        {
            _world.Count(page.Rounds > 1 ? "page of several rounds" : "page");
            var records = PageMerger.Merge(page.Parts, page.Request.Limit, out var next);
            Check(page, records, next);
            if (next is { } from && !_workload.Stopping)
            {
                Begin(page.Request with { From = from });
            }
            else
            {
                Next();
            }
        }
        else if (_world.Scheduler.NowUs - page.StartUs < GiveUpUs)
        {
            page.Rounds++;
            _world.Scheduler.After(_chance.Between(2_000, 20_000), () => SendRequest(page));
        }
        else
        {
            _world.Count("page given up");
            Next();
        }
    }

    private void Check(Page page, List<Record> records, ReadOnlyMemory<byte>? next)
    {
        var seen = new SortedDictionary<string, Record>(StringComparer.Ordinal);
        var last = default(ReadOnlyMemory<byte>);
        foreach (var record in records)
        {
            var key = Keys.Text(record.Key);
            if (!page.SpeaksOf(record.Key.Span, next) || record.Key.Span.SequenceCompareTo(last.Span) <= 0)
            {
                throw new SimulationException(
                    $"{_name} finds {key} behind {Keys.Text(last)} in a page from {Keys.Text(page.Request.From)} (hazard 41)");
            }

            last = record.Key;
            seen.Add(key, record);
        }

        foreach (var key in _workload.Keys.Registers.Concat(_workload.Keys.Counters).Where(k => page.SpeaksOf(Keys.Bytes(k), next)))
        {
            _workload.History.Seen(_name, key, page.StartUs, seen.TryGetValue(key, out var record) ? record : null);
        }

        foreach (var (key, value) in page.Filled.Where(f => !_world.Options.Async && page.SpeaksOf(Keys.Bytes(f.Key), next)))
        {
            if (!seen.TryGetValue(key, out var record) || Keys.Text(record.Value) != value)
            {
                throw new SimulationException(
                    $"{_name} does not find {key} in a page, though it was written before and never touched again (hazard 41)");
            }
        }
    }

    /// <summary>An unfinished page.</summary>
    private sealed class Page(ScanRequest request, long startUs, IReadOnlyList<KeyValuePair<string, string>> filled)
    {
        public ScanRequest Request => request;

        public long StartUs => startUs;

        /// <summary>Records that were certainly written before the request, and never changed.</summary>
        public IReadOnlyList<KeyValuePair<string, string>> Filled => filled;

        public List<PagePart> Parts { get; } = [];

        /// <summary>Slots that are in no part yet.</summary>
        public SlotSet Missing { get; private set; } = SlotSet.All;

        public int Rounds { get; set; } = 1;

        public void Take(ScanPage? answer)
        {
            if (answer is { Code: ResultCode.Ok } && answer.Slots.Intersect(Missing) is { IsEmpty: false } part)
            {
                Parts.Add(new PagePart(answer, part.Count == answer.Slots.Count ? null : part));
                Missing = Missing.Except(part);
            }
        }

        /// <summary>Whether the page shows the key's value, or that the key is missing.</summary>
        public bool SpeaksOf(ReadOnlySpan<byte> key, ReadOnlyMemory<byte>? next) =>
            key.StartsWith(request.Prefix.Span)
            && key.SequenceCompareTo(request.From.Span) >= 0
            && (next is not { } end || key.SequenceCompareTo(end.Span) < 0);
    }
}
