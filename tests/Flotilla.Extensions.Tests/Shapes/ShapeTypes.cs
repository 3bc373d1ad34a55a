using System.Collections.Immutable;
using System.Collections.ObjectModel;
using System.Numerics;
using System.Text.Json;
using System.Text.Json.Serialization;
using Flotilla.Client;

#pragma warning disable CA1051, CA1852, IDE0032, IDE0044, IDE0290, MA0158, SYSLIB1030 // Applications have types of these shapes too.

namespace Flotilla.Extensions.Tests.Shapes;

internal record Message(string Text);

internal sealed record Sms(string Text, string Phone) : Message(Text);

internal sealed record Envelope(Message Content);

internal sealed record Untyped(object Data);

internal interface IPriced
{
    int Price { get; }
}

internal sealed record Pen(int Price) : IPriced;

[JsonDerivedType(typeof(Dog), "dog"), JsonDerivedType(typeof(Cat))]
internal record Animal(string Name);

internal sealed record Dog(string Name, int Tricks) : Animal(Name);

internal sealed record Cat(string Name, int Lives) : Animal(Name);

internal closed record Payment;

internal sealed record Card(string Number) : Payment;

internal union FlagOrText(bool, string);

internal union PenOrSms(Pen, Sms);

internal sealed class PublicField
{
    public int Order;
}

internal sealed class ReadOnlyField
{
    public readonly int Order;

    public ReadOnlyField()
    {
    }

    public ReadOnlyField(int order) => Order = order;
}

internal sealed class FieldBesideProperty
{
    public int order;

    public int Order
    {
        get => order;
        set => order = value;
    }
}

internal class PrivateSetter
{
    public int Order { get; private set; }

    public void Place(int order) => Order = order;
}

internal sealed class InheritedSetter : PrivateSetter;

internal sealed class GetOnlyList
{
    public List<string> Lines { get; } = ["first"];
}

internal sealed record RecordWithList(string Name)
{
    public List<int> Lines { get; } = [];
}

internal sealed class GeneratedId
{
    public Guid Id { get; } = Guid.NewGuid();
}

internal readonly struct Money
{
    public Money(decimal amount) => Amount = amount;

    public decimal Amount { get; }
}

internal sealed class Basket
{
    private readonly List<string> _items = [];

    public IReadOnlyList<string> Contents => _items;

    public Basket With(string item)
    {
        _items.Add(item);
        return this;
    }
}

internal sealed class HiddenState
{
    internal int Secret { get; set; }
}

internal sealed class Cached
{
    private readonly object _gate = new();
    private readonly List<string> _events = ["created"];
    private string? _loud;

    public string Name { get; set; } = "";

    public string Shouted
    {
        get
        {
            lock (_gate)
            {
                return _loud ??= Name.ToUpperInvariant();
            }
        }
    }

    public Guid Nonce => Name is "" ? Guid.Empty : Guid.NewGuid();

    [JsonIgnore]
    public List<string> Events => _events;
}

internal sealed class UnboundParameter(int cents)
{
    public int Euros { get; } = cents / 100;
}

internal sealed class PrivateConstructor
{
    private PrivateConstructor()
    {
    }

    public int Order { get; set; }

    public static PrivateConstructor Of(int order) => new() { Order = order };
}

internal sealed class Page : List<int>
{
    public int Total { get; set; }
}

internal sealed record OmittedDefault(
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] string? Note,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)] int Copies = 1);

internal sealed record WithViews(List<Pen> Pens)
{
    public ReadOnlyCollection<Pen> View => Pens.AsReadOnly();

    public IOrderedEnumerable<Pen> Sorted => Pens.OrderBy(static pen => pen.Price);

    public IPriced? Cheapest => Pens.MinBy(static pen => pen.Price);

    public object Count => Pens.Count;
}

internal sealed class WithComparers
{
    public Dictionary<string, int> Headers { get; } = new(StringComparer.OrdinalIgnoreCase);

    public ISet<string> Names { get; set; } = new SortedSet<string>(StringComparer.OrdinalIgnoreCase);
}

internal sealed class RequiredField
{
    public required string Note = "";

    public int Order { get; set; }
}

internal sealed class Required
{
    public required string Name { get; init; }
}

/// <summary>The contracts of a trimmed application that has set no options.</summary>
[JsonSerializable(typeof(Message)), JsonSerializable(typeof(Envelope)), JsonSerializable(typeof(Untyped))]
[JsonSerializable(typeof(IPriced)), JsonSerializable(typeof(Animal)), JsonSerializable(typeof(Payment))]
[JsonSerializable(typeof(FlagOrText)), JsonSerializable(typeof(PublicField)), JsonSerializable(typeof(ReadOnlyField))]
[JsonSerializable(typeof(FieldBesideProperty)), JsonSerializable(typeof(PrivateSetter)), JsonSerializable(typeof(InheritedSetter))]
[JsonSerializable(typeof(GetOnlyList)), JsonSerializable(typeof(RecordWithList)), JsonSerializable(typeof(GeneratedId))]
[JsonSerializable(typeof(Money)), JsonSerializable(typeof(Money?)), JsonSerializable(typeof(Basket))]
[JsonSerializable(typeof(HiddenState)), JsonSerializable(typeof(Cached)), JsonSerializable(typeof(UnboundParameter))]
[JsonSerializable(typeof(PrivateConstructor)), JsonSerializable(typeof(Page)), JsonSerializable(typeof(Required))]
[JsonSerializable(typeof((string, int))), JsonSerializable(typeof(Tuple<int, string>)), JsonSerializable(typeof(List<(int, int)>))]
[JsonSerializable(typeof(List<Message>)), JsonSerializable(typeof(IEnumerable<Message>)), JsonSerializable(typeof(List<int>))]
[JsonSerializable(typeof(Dictionary<string, object>)), JsonSerializable(typeof(Dictionary<string, int>))]
[JsonSerializable(typeof(Stack<int>)), JsonSerializable(typeof(Queue<int>)), JsonSerializable(typeof(ImmutableArray<int>))]
[JsonSerializable(typeof(ReadOnlyCollection<int>)), JsonSerializable(typeof(KeyValuePair<string, int>))]
[JsonSerializable(typeof(Vector2)), JsonSerializable(typeof(JsonElement)), JsonSerializable(typeof(FlotillaRecord))]
[JsonSerializable(typeof(OmittedDefault)), JsonSerializable(typeof(WithViews)), JsonSerializable(typeof(int))]
[JsonSerializable(typeof(byte[])), JsonSerializable(typeof(DateTimeOffset)), JsonSerializable(typeof(DayOfWeek))]
internal sealed partial class GeneratedShapes : JsonSerializerContext;
