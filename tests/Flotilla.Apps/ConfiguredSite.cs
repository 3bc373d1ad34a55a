using Flotilla.Extensions;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Logging;

namespace Flotilla.Apps;

/// <summary>A web application that shows the live setting <c>Title</c>.</summary>
internal static class ConfiguredSite
{
    public static Task RunAsync(string[] arguments)
    {
        var builder = WebApplication.CreateBuilder(arguments);
        builder.AddFlotilla().WithConfiguration(builder.Configuration["prefix"]!);
        builder.Logging.ClearProviders();
        var app = builder.Build();
        app.MapGet("/", static (IConfiguration settings) => settings["Title"]);
        return app.RunAsync();
    }
}
