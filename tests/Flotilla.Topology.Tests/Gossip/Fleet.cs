using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;
using Flotilla.Topology.Tests.Descriptors;

namespace Flotilla.Topology.Tests.Gossip;

/// <summary>
/// Many gossipers, and a network that loses messages. A round is a second: each node begins one exchange, in
/// random order. Messages arrive at once or never.
/// </summary>
internal sealed class Fleet
{
    private readonly SplitMix _random;
    private readonly string[] _names;
    private readonly Dictionary<string, int> _places;
    private readonly List<(string From, GossipSend Send)> _inFlight = [];

    /// <summary>Makes nodes n1, n2, … that know each other and the same shards.</summary>
    public Fleet(int nodes, IReadOnlyList<GossipItem> known, ulong seed, Func<GossipOptions, GossipOptions>? with = null)
    {
        _random = new SplitMix(seed);
        var table = GossipTable.Empty.Merge([.. Enumerable.Range(1, nodes).Select(n => NodeItem.Of(Typical.Node(n))), .. known], out _);
        Gossipers = [.. Enumerable.Range(1, nodes).Select(n => new Gossiper((with ?? (o => o))(OptionsOf(n)), table))];
        _names = [.. Enumerable.Range(1, nodes).Select(Typical.NodeOf)];
        _places = _names.Select((name, place) => (name, place)).ToDictionary(p => p.name, p => p.place, StringComparer.Ordinal);
    }

    public Gossiper[] Gossipers { get; }

    /// <summary>The probability that a message is lost.</summary>
    public double Loss { get; set; }

    /// <summary>The probability that a message arrives a second time, late.</summary>
    public double Repeat { get; set; }

    /// <summary>All bytes that were sent, including lost ones.</summary>
    public long Bytes { get; private set; }

    /// <summary>The size of the longest message.</summary>
    public int LongestBytes { get; private set; }

    public List<GossipProblem> Findings { get; } = [];

    public static GossipOptions OptionsOf(int node) => new(7, Typical.NodeOf(node), (ulong)node + 1, 1);

    public bool HasConverged => Gossipers.All(g => g.Table.HoldsSameAs(Gossipers[0].Table));

    /// <summary>Replaces a node by an empty one, which knows only itself and one other node.</summary>
    public void Forget(int place, int known) =>
        Gossipers[place] = new Gossiper(
            OptionsOf(place + 1),
            GossipTable.Empty.Merge([NodeItem.Of(Typical.Node(place + 1)), NodeItem.Of(Typical.Node(known + 1))], out _));

    /// <summary>Delivers the messages of a step.</summary>
    public void Carry(int from, GossipOutput output)
    {
        Findings.AddRange(output.Problems);
        foreach (var send in output.Sends)
        {
            var length = GossipCodec.LengthOf(send.Message);
            LongestBytes = Math.Max(LongestBytes, length);
            Bytes += (long)length * send.To.Length;
            foreach (var to in send.To)
            {
                if (!_places.TryGetValue(to, out var place) || _random.Chance(Loss))
                {
                    continue;
                }

                if (_random.Chance(Repeat))
                {
                    _inFlight.Add((_names[from], new GossipSend([to], send.Message)));
                }

                Carry(place, Gossipers[place].Receive(_names[from], send.Message));
            }
        }
    }

    /// <summary>Runs one second.</summary>
    public void Round(Func<int, int, bool>? reaches = null)
    {
        var order = Enumerable.Range(0, Gossipers.Length).ToArray();
        for (var i = order.Length - 1; i > 0; i--)
        {
            var j = _random.Below(i + 1);
            (order[i], order[j]) = (order[j], order[i]);
        }

        foreach (var place in order)
        {
            var reachable = reaches is null
                ? new AllBut(_names, place)
                : (IReadOnlyList<string>)[.. _names.Where((_, other) => other != place && reaches(place, other))];
            Carry(place, Gossipers[place].Exchange(_random.Next(), reachable));
        }

        var late = _inFlight.ToArray();
        _inFlight.Clear();
        foreach (var (from, send) in late)
        {
            Carry(_places[send.To[0]], Gossipers[_places[send.To[0]]].Receive(from, send.Message));
        }
    }

    /// <summary>Runs until all nodes know the same, and returns the rounds. Fails after <paramref name="most"/>.</summary>
    public int RoundsToConverge(int most)
    {
        for (var rounds = 0; rounds <= most; rounds++)
        {
            if (HasConverged)
            {
                return rounds;
            }

            Round();
        }

        throw new InvalidOperationException($"The tables still differ after {most} rounds.");
    }

    /// <summary>All names except one, without copying them.</summary>
    private sealed class AllBut(string[] names, int skipped) : IReadOnlyList<string>
    {
        public int Count => names.Length - 1;

        public string this[int index] => names[index < skipped ? index : index + 1];

        public IEnumerator<string> GetEnumerator() => names.Where((_, place) => place != skipped).GetEnumerator();

        System.Collections.IEnumerator System.Collections.IEnumerable.GetEnumerator() => GetEnumerator();
    }
}
