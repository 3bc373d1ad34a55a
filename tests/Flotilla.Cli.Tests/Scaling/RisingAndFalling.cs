using Flotilla.Cli.Scaling;

namespace Flotilla.Cli.Tests.Scaling;

/// <summary>Controllers without state of their own scale a simulated cluster, under a load that rises, fluctuates and falls.</summary>
public sealed class RisingAndFalling
{
    private const int Minute = 60;

    private static readonly ScaleRules Rules = new()
    {
        MinNodes = 3,
        MaxNodes = 6,
        Requests = 1000,
        For = TimeSpan.FromSeconds(30),
        CoolDown = TimeSpan.FromMinutes(2),
    };

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void A_cluster_follows_its_load_without_flapping(int controllers)
    {
        var cluster = new Reckoned();
        var random = new Random(7);
        for (var second = 0; second < 60 * Minute; second++)
        {
            cluster.Pass(RequestsAt(second) + random.Next(-150, 150));
            for (var i = 0; i < controllers && second % 2 == 0; i++)
            {
                var info = cluster.Describe();
                if (ScaleDecision.Of(info, Rules).Wish is { } wish && ScaleStep.Next(info, wish) is { } step)
                {
                    cluster.Take(step);
                }
            }
        }

        Assert.Equal([3, 4, 5, 4, 3], cluster.Sizes);
        Assert.Equal((3, 3), (cluster.Nodes.Count, cluster.Shards.Count));
        Assert.True(cluster.ShortestRest >= 2 * Minute, $"the cluster grew again after {cluster.ShortestRest} s");
    }

    /// <summary>2,000 requests a second for ten minutes, a rise to 4,500 within ten, twenty minutes there, and then 1,500.</summary>
    private static int RequestsAt(int second) => second switch
    {
        < 10 * Minute => 2000,
        < 20 * Minute => 2000 + ((second - (10 * Minute)) * 2500 / (10 * Minute)),
        < 40 * Minute => 4500,
        _ => 1500,
    };

    /// <summary>A simulated cluster. Nodes take 4 s to join, and shards take 8 s to come and go.</summary>
    private sealed class Reckoned
    {
        private readonly List<LoadInfo> _load = [];
        private readonly Dictionary<string, int> _joining = [];
        private double _sum;
        private int _now = 1000;
        private int _settled;
        private int _changed;
        private int _came;
        private int _went;
        private int _grown;
        private int? _leaving;
        private int _next = 4;

        public SortedSet<string> Nodes { get; } = new(NodeOrder.Instance) { "n1", "n2", "n3" };

        public SortedSet<int> Shards { get; } = [1, 2, 3];

        public List<int> Sizes { get; } = [3];

        public int ShortestRest { get; private set; } = int.MaxValue;

        public void Pass(double requests)
        {
            _now++;
            _sum += requests;
            if (_now % ClusterInfo.StretchSeconds == 0)
            {
                _load.Add(new LoadInfo(_sum / ClusterInfo.StretchSeconds));
                _sum = 0;
            }

            foreach (var node in _joining.Where(pair => pair.Value <= _now).Select(static pair => pair.Key).ToList())
            {
                _ = _joining.Remove(node);
                _ = Nodes.Add(node);
                Sizes.Add(Nodes.Count);
                _came = _now;
            }

            if (_settled == _now)
            {
                _changed = _now;
                _ = _leaving is { } gone && Shards.Remove(gone);
                _leaving = null;
            }
        }

        public ClusterInfo Describe() => new(
            _now * 1000L,
            [.. Nodes.Select((node, i) => new NodeInfo(node, null, i < Shards.Count ? 1 : 0, 0))],
            [.. Shards.Select(shard => new ShardInfo(shard) { IsChanging = _settled > _now })],
            _next,
            [.. _load])
        { LastChangeMs = _changed * 1000L, LastCameMs = _came * 1000L, LastWentMs = _went * 1000L };

        public void Take(ScaleStep step)
        {
            switch (step)
            {
                case ScaleStep.StartNodes start:
                    for (var i = 1; Nodes.Count + _joining.Count < start.Total; i++)
                    {
                        if (!Nodes.Contains($"n{i}") && _joining.TryAdd($"n{i}", _now + 4))
                        {
                            ShortestRest = _grown == 0 ? ShortestRest : Math.Min(ShortestRest, _now - _grown);
                            _grown = _now;
                        }
                    }

                    break;
                case ScaleStep.AddShard add when Shards.Add(add.Number):
                    (_next, _settled, _came) = (add.Number + 1, _now + 8, _now);
                    break;
                case ScaleStep.RemoveShard remove:
                    (_leaving, _settled, _went) = (remove.Number, _now + 8, _now);
                    break;
                case ScaleStep.EndNode end when Nodes.Remove(end.Node.Name):
                    Sizes.Add(Nodes.Count);
                    (_changed, _went) = (_now, _now);
                    break;
                default:
                    break;
            }
        }
    }
}
