using System.Net;
using Flotilla.Orleans;
using Microsoft.Extensions.Hosting;
using Orleans.Configuration;

namespace Flotilla.Apps;

/// <summary>A silo that has everything on Flotilla, and notices a dead silo within seconds.</summary>
internal static class CountingSilo
{
    public static async Task RunAsync(string connection, string address, int port)
    {
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.UseOrleans(silo => silo.UseFlotilla(connection)
            .ConfigureEndpoints(IPAddress.Parse(address), port, port + 1)
            .Configure<ReminderOptions>(static reminders => reminders.MinimumReminderPeriod = CounterGrain.Period)
            .Configure<ClusterMembershipOptions>(static members => members.ProbeTimeout = TimeSpan.FromSeconds(2)));
        using var host = builder.Build();
        await host.StartAsync();
        Console.WriteLine("started");
        await Task.Run(Console.In.ReadToEnd);
    }
}

public interface ICounter : IGrainWithIntegerKey
{
    /// <summary>Returns the new count, and the activation and process that stored it.</summary>
    Task<(long Count, Guid Activation, int Process)> Add();

    Task<long> Read();

    /// <summary>From now on a reminder adds one each second.</summary>
    Task AddByReminder();
}

[GenerateSerializer]
public sealed class CounterState
{
    [Id(0)]
    public long Count { get; set; }
}

public sealed class CounterGrain([PersistentState("count")] IPersistentState<CounterState> stored) : Grain, ICounter, IRemindable
{
    public static readonly TimeSpan Period = TimeSpan.FromSeconds(1);

    private readonly Guid _activation = Guid.NewGuid();

    public async Task<(long Count, Guid Activation, int Process)> Add()
    {
        try
        {
            stored.State.Count++;
            await stored.WriteStateAsync();
            return (stored.State.Count, _activation, Environment.ProcessId);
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

    public Task ReceiveReminder(string reminderName, TickStatus status) => Add();
}
