using System.Collections.Concurrent;
using Flotilla.Testing;
using Orleans.Placement;

namespace Flotilla.Orleans.Tests;

public interface ICounter : IGrainWithIntegerKey
{
    /// <summary>Returns the new count, and the activation and silo that stored it.</summary>
    Task<(long Count, Guid Activation, SiloAddress Silo)> Add();

    Task<long> Read();

    /// <summary>From now on a reminder adds one five times a second.</summary>
    Task AddByReminder();
}

[GenerateSerializer]
public sealed class CounterState
{
    [Id(0)]
    public long Count { get; set; }
}

[HashBasedPlacement] // By default all would be at the silo that calls them.
public sealed class CounterGrain([PersistentState("count")] IPersistentState<CounterState> stored) : Grain, ICounter, IRemindable
{
    public static readonly TimeSpan Period = TimeSpan.FromMilliseconds(200);

    private readonly Guid _activation = Guid.NewGuid();

    /// <summary>The count that a reminder has stored last, by grain. All silos run in this process.</summary>
    public static ConcurrentDictionary<long, long> RemindedCounts { get; } = [];

    /// <summary>Notifies when <see cref="RemindedCounts"/> has changed.</summary>
    public static Notifier Reminded { get; } = new();

    public async Task<(long Count, Guid Activation, SiloAddress Silo)> Add()
    {
        try
        {
            stored.State.Count++;
            await stored.WriteStateAsync();
            return (stored.State.Count, _activation, GrainContext.Address.SiloAddress!);
        }
        catch (Exception)
        {
            DeactivateOnIdle();
            throw;
        }
    }

    public async Task<long> Read()
    {
        await stored.ReadStateAsync();
        return stored.State.Count;
    }

    public Task AddByReminder() => this.RegisterOrUpdateReminder("add", Period, Period);

    public async Task ReceiveReminder(string reminderName, TickStatus status)
    {
        RemindedCounts[this.GetPrimaryKeyLong()] = (await Add()).Count;
        Reminded.Notify();
    }
}
