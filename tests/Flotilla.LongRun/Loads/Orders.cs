using System.Globalization;
using Flotilla.Client;
using Flotilla.Extensions;
using Flotilla.LongRun.Cluster;
using Flotilla.LongRun.Report;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Flotilla.LongRun.Loads;

/// <summary>
/// The job queue of the .NET packages. A transaction saves an order and enqueues a job, and one of two workers then ships the order. Some
/// jobs are delayed, and some fail at first. Each order is shipped exactly once.
/// </summary>
internal sealed class Orders(Fleet fleet, FlotillaDatabase db) : Load
{
    private const string Prefix = "shop/orders/";
    private const string QueueName = "shipping";
    private const int DelayedEvery = 7;
    private const int FailingEvery = 10;

    private readonly JobQueue<Order> _queue = new(QueueName, prefix: "shop/");
    private IHost[] _workers = [];
    private long _placed;

    protected override Step[] Steps => [new(5, 10, (_, _) => PlaceAsync())];

    public override async Task RunAsync(int seed, Journal journal, CancellationToken end)
    {
        _workers = [NewWorker(), NewWorker()];
        await Task.WhenAll(_workers.Select(worker => worker.StartAsync(end)));
        await base.RunAsync(seed, journal, end);
    }

    public override async Task<string> CheckAsync()
    {
        await Claim.WithinAsync(TimeSpan.FromMinutes(2), async () =>
            await db.ScanAsync($"shop/queue/{{{QueueName}}}/").FirstOrDefaultAsync() is { } job ? $"the queue still has {job.Key}" : null);
        foreach (var worker in _workers)
        {
            await worker.StopAsync();
            worker.Dispose();
        }

        var orders = 0L;
        await foreach (var order in db.ScanAsync(Prefix))
        {
            Claim.That(order.Value.ToString() == "1", $"{order.Key} was shipped {order.Value} times");
            orders++;
        }

        Claim.That(orders == _placed, $"{orders} of {_placed} orders are left");
        return $"each of {orders:N0} jobs was committed once";
    }

    private static string KeyOf(Order order) => Prefix + order.Number.ToString(CultureInfo.InvariantCulture);

    private IHost NewWorker()
    {
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        var options = new JobWorkerOptions { RetryDelay = TimeSpan.FromSeconds(1) };
        builder.AddFlotilla(fleet.ConnectionStringOf("shop")).WithPrefix("shop/").WithWorker<Order, Shipping>(QueueName, options);

        // The host's default lifetime would keep Ctrl-C from ending the run.
        builder.Services.AddSingleton<IHostLifetime, NoLifetime>();
        return builder.Build();
    }

    private Task PlaceAsync()
    {
        var order = new Order(Interlocked.Increment(ref _placed));
        var delay = TimeSpan.FromSeconds(order.Number % DelayedEvery == 0 ? 5 : 0);
        return db.TransactAsync(transaction =>
        {
            transaction.Put(KeyOf(order), "0");
            transaction.Enqueue(_queue, order, delay);
            return Task.CompletedTask;
        });
    }

    internal sealed record Order(long Number);

    internal sealed class Shipping : IJobHandler<Order>
    {
        public Task HandleAsync(Job<Order> job, FlotillaTransaction tx, CancellationToken cancel)
        {
            tx.Increment(KeyOf(job.Payload));
            var fails = job.Attempt == 1 && job.Payload.Number % FailingEvery == 0;
            return fails ? throw new IOException("the first attempt fails") : Task.CompletedTask;
        }
    }

    internal sealed class NoLifetime : IHostLifetime
    {
        public Task WaitForStartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;
    }
}
