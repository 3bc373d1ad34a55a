using Flotilla.Testing;

namespace Flotilla.Simulation.Network;

/// <summary>The quality of all links. It may change at any time.</summary>
public sealed class LinkQuality
{
    /// <summary>Probability that a message is lost.</summary>
    public double Loss { get; set; }

    /// <summary>Probability that a message arrives twice, the second time up to seconds later.</summary>
    public double Duplication { get; set; }

    /// <summary>Probability that a message takes much longer, and others overtake it.</summary>
    public double Detour { get; set; }

    /// <summary>Mean delay in microseconds.</summary>
    public double DelayUs { get; set; } = 300;

    /// <summary>Longest detour in microseconds.</summary>
    public long DetourUs { get; set; } = 200_000;
}

/// <summary>
/// Links between numbered nodes. They lose, delay, reorder and duplicate messages, and can be partitioned in either direction. A partition
/// also loses the messages that are in flight.
/// </summary>
public sealed class SimulatedNetwork(Scheduler scheduler, Chance chance, int nodes)
{
    private const int HeaderUs = 20;
    private readonly bool[,] _partitioned = new bool[nodes, nodes];
    private readonly bool[,] _lasting = new bool[nodes, nodes];

    /// <summary>The present quality of the links.</summary>
    public LinkQuality Quality { get; } = new();

    /// <summary>Whether two nodes refuse to connect to each other.</summary>
    public Func<int, int, bool> AreApart { get; set; } = static (_, _) => false;

    /// <summary>How many messages were sent.</summary>
    public long Sent { get; private set; }

    /// <summary>Partitions or heals one direction of a link.</summary>
    public void SetPartition(int from, int to, bool isPartitioned) => _partitioned[from, to] = isPartitioned;

    /// <summary>
    /// Partitions or heals one direction of a link. The end of another partition does not heal it, only this method or
    /// <see cref="HealAll"/> does.
    /// </summary>
    public void SetLastingPartition(int from, int to, bool isPartitioned) => _lasting[from, to] = isPartitioned;

    /// <summary>
    /// Partitions a node from others for this many microseconds. This drops the messages that it sends, those that it receives, or both.
    /// </summary>
    public void PartitionFor(long us, int node, IReadOnlyList<int> others, bool sends = true, bool receives = true)
    {
        Set(true);
        scheduler.After(us, () => Set(false));

        void Set(bool isPartitioned)
        {
            foreach (var other in others)
            {
                if (sends)
                {
                    SetPartition(node, other, isPartitioned);
                }

                if (receives)
                {
                    SetPartition(other, node, isPartitioned);
                }
            }
        }
    }

    /// <summary>Repairs every link.</summary>
    public void HealAll()
    {
        Array.Clear(_partitioned);
        Array.Clear(_lasting);
    }

    /// <summary>Whether messages from one node to another are lost now.</summary>
    public bool IsPartitioned(int from, int to) => _partitioned[from, to] || _lasting[from, to] || AreApart(from, to);

    /// <summary>Sends a message: <paramref name="deliver"/> is called once, twice or never.</summary>
    public void Send(int from, int to, Action deliver)
    {
        Sent++;
        if (IsPartitioned(from, to) || chance.Hit(Quality.Loss))
        {
            return;
        }

        Deliver(
            from,
            to,
            deliver,
            chance.Hit(Quality.Detour)
                ? chance.Between(HeaderUs, Quality.DetourUs)
                : HeaderUs + chance.Exponential(Quality.DelayUs));
        if (chance.Hit(Quality.Duplication))
        {
            Deliver(from, to, deliver, chance.Between(HeaderUs, chance.Hit(0.2) ? 5_000_000 : 50_000));
        }
    }

    private void Deliver(int from, int to, Action deliver, long delayUs) => scheduler.After(delayUs, () =>
    {
        if (!IsPartitioned(from, to))
        {
            deliver();
        }
    });
}
