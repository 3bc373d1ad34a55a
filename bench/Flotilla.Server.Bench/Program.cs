using Flotilla.Contracts;
using Flotilla.Server.Bench;
using Flotilla.Server.Http;
using Flotilla.Server.Requests;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

// Starts one server for wrk (see bench/http-server.sh): Flotilla's HTTP server, or a minimal one that answers "hello".
// Usage: Flotilla.Server.Bench door|door-async|hello|hello-slim PORT
var port = int.Parse(args[1]);
switch (args[0])
{
    case "hello":
        using (var server = await HelloServer.StartAsync(port))
        {
            await Serve();
        }

        break;
    case "hello-slim":
        var builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.ConfigureKestrel(kestrel => kestrel.ListenLocalhost(port));
        await using (var app = builder.Build())
        {
            var body = "{\"hello\":\"world\"}"u8.ToArray();
            app.Run(context =>
            {
                context.Response.ContentType = "application/json";
                context.Response.ContentLength = body.Length;
                return context.Response.Body.WriteAsync(body).AsTask();
            });
            await app.StartAsync();
            await Serve();
        }

        break;
    default:
        await using (var door = HttpServer.Build(
            new HttpServerOptions { Listen = new HostPort("127.0.0.1", port) }, new Served(new BenchGateway(args[0] == "door-async"))))
        {
            await door.StartAsync();
            await Serve();
        }

        break;
}

// Prints the process's resource usage for each input line, so that a script can compute differences. Ends with the input.
static async Task Serve()
{
    Console.WriteLine("ready");
    while (await Console.In.ReadLineAsync() is not null)
    {
        Console.WriteLine(
            $"{Environment.CpuUsage.TotalTime.TotalMicroseconds:F0} {GC.GetTotalAllocatedBytes()} {Environment.WorkingSet >> 20}");
    }
}
