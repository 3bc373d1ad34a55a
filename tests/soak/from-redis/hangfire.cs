// hangfire CONNECTION FOLDER enqueue|work DATABASE PREFIX: the Hangfire server of docs/dotnet/hangfire.md. With "enqueue" it also enqueues
// jobs faster than it runs them, until SIGTERM. The files in the folder list the jobs that were enqueued and done. See ../from-redis.sh.
#:package Hangfire.NetCore@1.8.*
#:package Hangfire.Redis.StackExchange@1.12.*
#:package Microsoft.Extensions.Hosting@10.*
#:package Newtonsoft.Json@13.*
#:package StackExchange.Redis@3.*
using System.Globalization;
using Hangfire;
using Hangfire.Redis.StackExchange;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using StackExchange.Redis;

Directory.SetCurrentDirectory(args[1]);
await using var redis = await ConnectionMultiplexer.ConnectAsync(args[0]);
var builder = Host.CreateEmptyApplicationBuilder(settings: null);
var storage = new RedisStorageOptions { Db = int.Parse(args[3], CultureInfo.InvariantCulture), Prefix = args[4] };
builder.Services.AddHangfire(hangfire => hangfire.UseRedisStorage(redis, storage));
builder.Services.AddHangfireServer(static server =>
{
    server.WorkerCount = 4;
    server.SchedulePollingInterval = TimeSpan.FromSeconds(1);
});
using var host = builder.Build();
var stopping = host.Services.GetRequiredService<IHostApplicationLifetime>().ApplicationStopping;
await host.StartAsync();
await Task.WhenAll(args[2] is "enqueue" ? Task.Run(EnqueueAsync) : Task.CompletedTask, host.WaitForShutdownAsync());

async Task EnqueueAsync()
{
    host.Services.GetRequiredService<IRecurringJobManager>().AddOrUpdate("tick", () => Jobs.Note("recurring", "tick"), "*/2 * * * * *");
    var client = host.Services.GetRequiredService<IBackgroundJobClient>();
    var pause = TimeSpan.FromMilliseconds(25);
    for (var number = 0; !stopping.IsCancellationRequested; number++)
    {
        var parent = client.Enqueue(() => Jobs.RunAsync($"job-{number}"));
        Jobs.Note("enqueued", $"job-{number}");
        client.ContinueJobWith(parent, () => Jobs.RunAsync($"continuation-{number}"));
        Jobs.Note("enqueued", $"continuation-{number}");
        client.Schedule(() => Jobs.RunAsync($"delayed-{number}"), TimeSpan.FromSeconds(10));
        Jobs.Note("enqueued", $"delayed-{number}");
        await Task.Delay(pause);
    }
}

/// <summary>The jobs, and their records.</summary>
public static class Jobs
{
    private static readonly Lock Gate = new();
    private static readonly TimeSpan Duration = TimeSpan.FromMilliseconds(50);

    /// <summary>Works for a moment.</summary>
    public static async Task RunAsync(string name)
    {
        await Task.Delay(Duration);
        Note("done", name);
    }

    /// <summary>Appends a line to a file.</summary>
    public static void Note(string file, string line)
    {
        lock (Gate)
        {
            File.AppendAllLines(file, [line]);
        }
    }
}
