using Flotilla.Extensions;
using Shop;

var builder = WebApplication.CreateBuilder(args);
builder.AddFlotilla()
    .WithPrefix("shop/")
    .WithConfiguration()
    .WithHybridCache()
    .WithLocks()
    .WithWorker<Confirmation, SendConfirmation>("emails", concurrency: 8);
builder.Services.AddOptions<ShopOptions>().BindConfiguration("Shop").ValidateDataAnnotations();
builder.Services.AddSingleton<Catalog>().AddSingleton<Orders>().AddSingleton<SalesReports>().AddSingleton<IMailer, LoggingMailer>();

var app = builder.Build();
app.MapHealthChecks("/health");

app.MapPut("/products/{id}", (string id, Product product, Catalog catalog) => catalog.SaveAsync(id, product));
app.MapGet("/products/{id}", async (string id, Catalog catalog) => OkOrNotFound(await catalog.FindAsync(id)));
app.MapPost("/products/{id}/stock/{quantity:int:min(1)}", (string id, int quantity, Orders orders) => orders.RestockAsync(id, quantity));

// The client chooses the order's ID, so it can safely repeat a request whose response was lost.
app.MapPut("/orders/{id}", async (string id, string product, int quantity, Orders orders) =>
    await orders.PlaceAsync(id, product, quantity) switch
    {
        OrderResult.Placed => Results.NoContent(),
        OrderResult.InvalidQuantity => Results.BadRequest("The quantity must be at least 1."),
        OrderResult.UnknownProduct => Results.NotFound("There is no such product."),
        OrderResult.OutOfStock => Results.Conflict("Not enough items are in stock."),
        _ => Results.Conflict("A different order has this ID."),
    });
app.MapGet("/orders/{id}", async (string id, Orders orders) => OkOrNotFound(await orders.FindAsync(id)));

app.MapPost("/report", async (SalesReports reports) =>
    await reports.TryBuildAsync() is { } report ? Results.Ok(report) : Results.Conflict("Another instance is building the report."));

app.Run();

static IResult OkOrNotFound(object? value) => value is null ? Results.NotFound() : Results.Ok(value);
